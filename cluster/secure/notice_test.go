package secure

import (
	"crypto/tls"
	"errors"
	"testing"
)

func TestNoticeAuthenticatesNoClient(t *testing.T) {
	retired, current := NewToken(), NewToken()
	keys, err := NewKeyring("server", current)
	if err != nil {
		t.Fatal(err)
	}
	notice, err := NewNotice(retired, `{"recovered":7}`)
	if err != nil {
		t.Fatal(err)
	}
	other := NewToken()
	mislabeled := notice
	mislabeled.KeyID = other.KeyID()
	keys.SetNotices([]Notice{notice, mislabeled})
	listener, err := tls.Listen("tcp", "127.0.0.1:0", keys.ServerConfig(func() []string { return []string{"rpc"} }))
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	handshakes := make(chan error, 8)
	go func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			handshakes <- conn.(*tls.Conn).Handshake()
			conn.Close()
		}
	}()
	address := listener.Addr().String()
	if text, err := ReadNotice(t.Context(), address, retired); text != `{"recovered":7}` || err != nil {
		t.Errorf("got %q, %v", text, err)
	}
	for _, token := range []Token{current, other} {
		if text, err := ReadNotice(t.Context(), address, token); err == nil {
			t.Errorf("got %q, although no notice was issued with the token", text)
		}
	}
	credentials, err := NewCredentials(retired, "client")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := tls.Dial("tcp", address, credentials.ClientConfig("rpc")); !errors.Is(Explain(err), ErrKeyID) {
		t.Errorf("a node with the retired token got %v, want ErrKeyID", err)
	}
	if conn, err := tls.Dial("tcp", address, credentials.ClientConfig(noticeProtocol)); err == nil {
		defer conn.Close() // in TLS 1.3, the client finishes before the server has checked it
	}
	for range 5 {
		if err := <-handshakes; err == nil {
			t.Error("the server completed a handshake")
		}
	}
}
