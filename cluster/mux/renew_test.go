package mux_test

import (
	"errors"
	"io"
	"testing"

	"github.com/lsnode/lsnode/cluster/mux"
	"github.com/lsnode/lsnode/cluster/secure"
)

// listenWithKeyring starts an echo server and returns its keyring for the test to modify.
func listenWithKeyring(t *testing.T, id string, token secure.Token) (*mux.Mux, *secure.Keyring) {
	t.Helper()
	ring, err := secure.NewKeyring(id, token)
	if err != nil {
		t.Fatal(err)
	}
	m := listen(t, token, id, func(c *mux.Config) { c.Keyring = ring })
	m.Handle(echo, func(conn *mux.Conn) {
		defer conn.Close()
		_, _ = io.Copy(conn, conn)
	})
	return m, ring
}

// echoes reports whether the peer echoes a byte sent over conn.
func echoes(conn *mux.Conn) bool {
	if _, err := io.WriteString(conn, "x"); err != nil {
		return false
	}
	_, err := io.ReadFull(conn, make([]byte, 1))
	return err == nil
}

// Switching to a new token does not close existing connections. Once the old token is removed from the keyring,
// CloseUnaccepted closes the connections that were opened with that token.
func TestConnectionsOutliveTheChange(t *testing.T) {
	old, next := secure.NewToken(), secure.NewToken()
	a, ringA := listenWithKeyring(t, "a", old)
	b, ringB := listenWithKeyring(t, "b", old)
	dial := func() *mux.Conn {
		t.Helper()
		conn, err := a.Dial(t.Context(), b.Addr().String(), echo)
		if err != nil {
			t.Fatal(err)
		}
		return conn
	}
	set := func(ring *secure.Keyring, use secure.Token, accept ...secure.Token) {
		t.Helper()
		if err := ring.Set(use, accept...); err != nil {
			t.Fatal(err)
		}
	}
	first := dial()
	for _, ring := range []*secure.Keyring{ringA, ringB} {
		set(ring, old, next)
	}
	set(ringA, next, old)
	second := dial()
	if first.KeyID() != old.KeyID() || second.KeyID() != next.KeyID() || !echoes(first) || !echoes(second) {
		t.Fatalf("connections of %s and %s, of which both have to go on", first.KeyID(), second.KeyID())
	}
	if n := a.Outdated()[echo]; n != 1 {
		t.Errorf("%d outdated connections, want the first", n)
	}
	if n := b.Outdated()[echo]; n != 0 {
		t.Errorf("%d outdated connections of who has dialled none", n)
	}
	a.CloseOutdated("another/1")
	if !echoes(first) {
		t.Error("the connection of another protocol was closed")
	}
	set(ringB, next)
	if n := b.CloseUnaccepted(); n != 1 {
		t.Errorf("%d connections closed, want the first", n)
	}
	if echoes(first) || !echoes(second) {
		t.Error("what was made with the old token goes on, or what was made with the new one does not")
	}
	a.CloseOutdated(echo)
	if n := len(a.Outdated()); n != 0 {
		t.Errorf("%d outdated connections", n)
	}
}

// If the peer rejects the current token, Dial tries the other accepted tokens, and returns ErrKeyID if none
// works.
func TestDialTriesAcceptedTokens(t *testing.T) {
	old, next := secure.NewToken(), secure.NewToken()
	a, ring := listenWithKeyring(t, "a", old)
	b, _ := listenWithKeyring(t, "b", next)
	if _, err := a.Dial(t.Context(), b.Addr().String(), echo); !errors.Is(err, secure.ErrKeyID) {
		t.Errorf("with the wrong token: %v", err)
	}
	if err := ring.Set(old, next); err != nil {
		t.Fatal(err)
	}
	conn, err := a.Dial(t.Context(), b.Addr().String(), echo)
	if err != nil || conn.KeyID() != next.KeyID() {
		t.Errorf("with the right one besides: %v", err)
	}
}
