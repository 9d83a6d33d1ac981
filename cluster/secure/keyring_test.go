package secure_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/cluster/secure"
)

// A server accepts only the old token before a rotation, both tokens during it, and only the new token
// afterwards.
func TestKeyring(t *testing.T) {
	old, next := secure.NewToken(), secure.NewToken()
	ring := func(use secure.Token, accept ...secure.Token) *secure.Keyring {
		k, err := secure.NewKeyring("node-a", use, accept...)
		if err != nil {
			t.Fatal(err)
		}
		return k
	}
	server := ring(old)
	known := func() []string { return []string{"x"} }
	config := server.ServerConfig(known)
	for _, step := range []struct {
		set     func() error
		old, in bool // whether the old and the new token are accepted
	}{
		{func() error { return nil }, true, false},
		{func() error { return server.Set(old, next) }, true, true},
		{func() error { return server.Set(next, old) }, true, true},
		{func() error { return server.Set(next) }, false, true},
	} {
		if err := step.set(); err != nil {
			t.Fatal(err)
		}
		for _, c := range []struct {
			token secure.Token
			want  bool
		}{{old, step.old}, {next, step.in}} {
			_, clientErr, serverErr := handshake(ring(c.token).Credentials()[0].ClientConfig("x"), config)
			switch {
			case c.want && (clientErr != nil || serverErr != nil):
				t.Errorf("%v with %v: %v, %v", server.Tokens(), c.token, clientErr, serverErr)
			case !c.want && (!errors.Is(clientErr, secure.ErrKeyID) || !errors.Is(serverErr, secure.ErrKeyID)):
				t.Errorf("%v lets %v in, or does not say why not: %v, %v", server.Tokens(), c.token, clientErr, serverErr)
			}
		}
	}
	if server.KeyID() != next.KeyID() || len(server.Tokens()) != 1 {
		t.Errorf("it has %v", server.Tokens())
	}
}

// During a token rotation, the new token is encrypted with the old one. Decryption fails with another token,
// other additional data or a modified ciphertext.
func TestSuccessor(t *testing.T) {
	old, next := secure.NewToken(), secure.NewToken()
	sealed, err := old.SealSuccessor(next, "here")
	if err != nil {
		t.Fatal(err)
	}
	if got, err := old.OpenSuccessor(sealed, "here"); err != nil || !got.Equal(next) {
		t.Errorf("opened: %v, %v", got, err)
	}
	if strings.Contains(string(sealed), next.Reveal()) {
		t.Error("it is there for all to read")
	}
	changed := append([]byte(nil), sealed...)
	changed[len(changed)-1] ^= 1
	for what, open := range map[string]func() (secure.Token, error){
		"another token":   func() (secure.Token, error) { return next.OpenSuccessor(sealed, "here") },
		"another context": func() (secure.Token, error) { return old.OpenSuccessor(sealed, "there") },
		"changed":         func() (secure.Token, error) { return old.OpenSuccessor(changed, "here") },
		"cut":             func() (secure.Token, error) { return old.OpenSuccessor(sealed[:7], "here") },
		"nothing":         func() (secure.Token, error) { return old.OpenSuccessor(nil, "here") },
	} {
		if got, err := open(); err == nil {
			t.Errorf("%s: opened %v", what, got)
		}
	}
}

// Each step of a token rotation is stored in the data directory: the token in use, the other accepted tokens
// and the step's number.
func TestTake(t *testing.T) {
	old, next := secure.NewToken(), secure.NewToken()
	dir := t.TempDir()
	if err := secure.SaveToken(dir, old); err != nil {
		t.Fatal(err)
	}
	load := func() (secure.Held, secure.Token) {
		t.Helper()
		h, err := secure.LoadHeld(dir)
		if err != nil {
			t.Fatal(err)
		}
		used, err := secure.LoadToken(filepath.Join(dir, secure.TokenFile))
		if err != nil {
			t.Fatal(err)
		}
		return h, used
	}
	h, _ := load()
	if h.Serial != 0 || h.Accept != nil {
		t.Fatalf("a data dir without the file holds %+v", h)
	}
	h, err := h.Take(dir, old, old, []secure.Token{next}, 1)
	if err != nil {
		t.Fatal(err)
	}
	if got, used := load(); got.Serial != 1 || len(got.Accept) != 1 || !got.Accept[0].Equal(next) || !used.Equal(old) || got.WasUsed(old) {
		t.Errorf("accepting: %+v, uses %v", got, used)
	}
	if h, err = h.Take(dir, old, next, []secure.Token{old}, 2); err != nil {
		t.Fatal(err)
	}
	if got, used := load(); got.Serial != 2 || len(got.Accept) != 1 || !got.Accept[0].Equal(old) || !used.Equal(next) || !got.WasUsed(old) || got.WasUsed(next) {
		t.Errorf("using: %+v, uses %v", got, used)
	}
	if h, err = h.Take(dir, next, next, nil, 3); err != nil {
		t.Fatal(err)
	}
	got, used := load()
	if got.Serial != 3 || got.Accept != nil || !used.Equal(next) || !got.WasUsed(old) {
		t.Errorf("retired: %+v, uses %v", got, used)
	}
	text, err := os.ReadFile(filepath.Join(dir, secure.HeldFile))
	if err != nil || strings.Contains(string(text), "lsn1-") {
		t.Errorf("a secret is left behind: %s, %v", text, err)
	}
	for _, name := range []string{secure.TokenFile, secure.HeldFile} {
		if st, err := os.Stat(filepath.Join(dir, name)); err != nil || st.Mode().Perm() != 0o600 {
			t.Errorf("mode of %s: %v, %v", name, st.Mode(), err)
		}
	}
	// Rotating back to the original token removes it from Held.Former, the list of previously used tokens.
	if h, err = h.Take(dir, next, old, nil, 4); err != nil || h.WasUsed(old) || !h.WasUsed(next) {
		t.Errorf("back: %+v, %v", h, err)
	}
}

// A disk error during a token rotation does not lock the node out. The node first saves a list of accepted
// tokens, both old and new, and then replaces its token file. The test makes each of the two writes fail in
// turn.
func TestTakeFails(t *testing.T) {
	old, next := secure.NewToken(), secure.NewToken()
	// inTheWay puts a non-empty directory at a file's path, so that replacing the file fails.
	inTheWay := func(dir, name string) {
		if err := os.MkdirAll(filepath.Join(dir, name, "full"), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	dir := t.TempDir()
	inTheWay(dir, secure.TokenFile)
	if h, err := (secure.Held{Serial: 1}).Take(dir, old, next, []secure.Token{old}, 2); err == nil || h.Serial != 1 {
		t.Errorf("a token in place of a directory: %+v, %v", h, err)
	}
	h, err := secure.LoadHeld(dir)
	if err != nil || h.Serial != 1 || len(h.Accept) < 2 || !h.Accept[0].Equal(old) || !h.Accept[1].Equal(next) || !h.WasUsed(old) {
		t.Errorf("cut off before the token was replaced: %+v, %v", h, err)
	}
	dir = t.TempDir()
	if err := secure.SaveToken(dir, old); err != nil {
		t.Fatal(err)
	}
	inTheWay(dir, secure.HeldFile)
	if _, err := (secure.Held{Serial: 1}).Take(dir, old, next, []secure.Token{old}, 2); err == nil {
		t.Error("what is held in place of a directory")
	}
	if used, err := secure.LoadToken(filepath.Join(dir, secure.TokenFile)); err != nil || !used.Equal(old) {
		t.Errorf("used although it is not held that the old one is accepted: %v, %v", used, err)
	}
}

// LoadHeld rejects a malformed file without revealing its content in the error.
func TestLoadHeldRefuses(t *testing.T) {
	secret := secure.NewToken().Reveal()
	for _, text := range []string{"", "{", `{"version":2}`, `{"version":1,"accept":["x"]}`, `{"version":1,"accept":"` + secret + `"}`, secret} {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, secure.HeldFile), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := secure.LoadHeld(dir); err == nil || strings.Contains(err.Error(), secret) {
			t.Errorf("%q: %v", text, err)
		}
	}
}
