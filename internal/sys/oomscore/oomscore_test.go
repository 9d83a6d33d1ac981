package oomscore

import (
	"os"
	"path/filepath"
	"testing"
)

func TestOnlyProtectionIsRemoved(t *testing.T) {
	path := filepath.Join(t.TempDir(), "oom_score_adj")
	for inherited, want := range map[string]string{"-500\n": "0", "0\n": "0\n", "200\n": "200\n"} {
		if err := os.WriteFile(path, []byte(inherited), 0o600); err != nil {
			t.Fatal(err)
		}
		reset(path)
		if got, _ := os.ReadFile(path); string(got) != want {
			t.Errorf("%q became %q, want %q", inherited, got, want)
		}
	}
}
