package bootstrapvote

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestFileOfLaterVersion checks that a vote file from a newer version is rejected with advice to upgrade.
func TestFileOfLaterVersion(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, voteFile), []byte(`{"version":3}`), 0o600); err != nil {
		t.Fatal(err)
	}
	_, err := readVote(dir)
	for _, text := range []string{voteFile, "newer lsnode (format version 3, supported up to ", "; upgrade this node"} {
		if err == nil || !strings.Contains(err.Error(), text) {
			t.Errorf("%v does not say %q", err, text)
		}
	}
}
