package firststart

import (
	"os"
	"testing"

	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestOnlyTheGeneratedTokenCountsAsNew(t *testing.T) {
	dir, generated := t.TempDir(), secure.NewToken().Reveal()
	if !TokenReused(&config.Config{DataDir: dir, Token: generated}) {
		t.Error("a token is new without a marker")
	}
	path, text := NewTokenMarker(dir, generated)
	testenv.Must(t, os.WriteFile(path, []byte(text), 0o600))
	for token, want := range map[string]bool{generated: false, "": false, secure.NewToken().Reveal(): true} {
		if got := TokenReused(&config.Config{DataDir: dir, Token: token}); got != want {
			t.Errorf("%q: reused: %t", token, got)
		}
	}
}
