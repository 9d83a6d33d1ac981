package compose

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

// The copy for a new host in docs/compose.md omits the databases, the node's identity and Syncthing's folder marker.
// With that marker, a host that still has an old index would delete every file that its copy lacks from all hosts.
func TestSiteCopyOmitsHostState(t *testing.T) {
	if !testenv.Long() {
		t.Skip("needs rsync: LSNODE_LONG=1 runs it")
	}
	testenv.Tool(t, "rsync")
	wantCopied := map[string]bool{
		"lsnode.env":                    true,
		"data/secret.key":               true,
		"data/uploads/photo.jpg":        true,
		"data/uploads/.stignore":        true,
		"data/uploads/.stfolder/marker": false,
		"data/app.db":                   false,
		"data/app.db-wal":               false,
		"lsnode-state/cluster.token":    false,
	}
	from, to := t.TempDir(), t.TempDir()
	for name := range wantCopied {
		path := filepath.Join(from, name)
		testenv.Must(t, os.MkdirAll(filepath.Dir(path), 0o755))
		writeFile(t, path, name)
	}
	build(t, t.Context(), from, nil, "sh", "-ec", pageBlock(t, overridePage, "rsync", "root@10.0.0.2:/srv/site", to))
	for name, want := range wantCopied {
		if _, err := os.Stat(filepath.Join(to, name)); (err == nil) != want {
			t.Errorf("%s is copied: %t, want %t", name, err == nil, want)
		}
	}
}
