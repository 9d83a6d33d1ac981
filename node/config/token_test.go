package config_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/node/config"
)

func TestEnsureToken(t *testing.T) {
	path := filepath.Join(t.TempDir(), "token")
	if made, err := config.EnsureToken(path); err != nil || !made {
		t.Fatalf("first: %t, %v", made, err)
	}
	// Loading the token also checks the file mode, because LoadToken rejects a world-accessible file.
	first, err := secure.LoadToken(path)
	if err != nil {
		t.Fatal(err)
	}
	if made, err := config.EnsureToken(path); err != nil || made {
		t.Errorf("again: %t, %v", made, err)
	}
	if second, err := secure.LoadToken(path); err != nil || !second.Equal(first) {
		t.Errorf("the token has changed: %v, %v, %v", first, second, err)
	}
	if err := os.WriteFile(path, []byte("shopping list"), 0o600); err != nil {
		t.Fatal(err)
	}
	if made, err := config.EnsureToken(path); made || !errors.Is(err, secure.ErrToken) {
		t.Errorf("over another file: %t, %v", made, err)
	}
	if text, err := os.ReadFile(path); err != nil || string(text) != "shopping list" {
		t.Errorf("the other file holds %q, %v", text, err)
	}
	if made, err := config.EnsureToken(filepath.Join(path, "token")); made || err == nil || errors.Is(err, fs.ErrExist) {
		t.Errorf("below a file: %t, %v", made, err)
	}
	if a, b := config.NewToken(), config.NewToken(); a == b || !strings.HasPrefix(a, "lsn1-") {
		t.Errorf("two tokens: %q, %q", a, b)
	}
}
