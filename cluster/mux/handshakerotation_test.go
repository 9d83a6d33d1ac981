package mux_test

import (
	"crypto/tls"
	"io"
	"testing"

	"github.com/lsnode/lsnode/cluster/secure"
)

// CloseUnaccepted cannot close a connection that is still in its handshake.
func TestTokenThatIsRemovedDuringTheHandshakeIsRejected(t *testing.T) {
	old := secure.NewToken()
	server, ring := listenWithKeyring(t, "server", old)
	client, err := secure.NewCredentials(old, "client")
	if err != nil {
		t.Fatal(err)
	}
	for _, removed := range []bool{false, true} {
		config := client.ClientConfig(echo)
		if removed { // The server has chosen its certificate by now, and awaits the client's.
			config.VerifyConnection = func(tls.ConnectionState) error { return ring.Set(secure.NewToken()) }
		}
		conn, err := tls.Dial("tcp", server.Addr().String(), config)
		if err != nil {
			t.Fatal(err)
		}
		if _, err = io.WriteString(conn, "x"); err == nil {
			_, err = io.ReadFull(conn, make([]byte, 1))
		}
		conn.Close()
		if (err != nil) != removed {
			t.Errorf("token removed: %t; the echo gives %v", removed, err)
		}
	}
}
