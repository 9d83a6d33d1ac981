package daemon

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/policy"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// A follower tests the archive by restoring a database from it, and all nodes report when that happened. If a
// byte in the archived snapshot is corrupt, the test restore fails. The primary then emits an event and uploads
// a new snapshot.
func TestArchiveTestRestore(t *testing.T) { virtualtest.Run(t, testArchiveTestRestore) }

func testArchiveTestRestore(t *testing.T) {
	dir := t.TempDir()
	archive := filepath.Join(dir, "archive")
	path := filepath.Join(dir, "app.db")
	testenv.Must(t, os.Mkdir(archive, 0o755))
	dbtest.CreateTable(t, path)
	dbtest.SQLite(t, path, "INSERT INTO t SELECT hex(randomblob(2000)) FROM generate_series(1,50)")
	cfg := Config{
		Name: "n1", DataDir: filepath.Join(dir, "n1"), Databases: []Database{{Name: "app", Path: path}}, Archive: "file://" + archive,
		AuditInterval: -1, Embedded: true, ArchivePolicy: policy.Policy{Test: -1},
	}
	n1 := start(t, cfg)
	n1.waitFor("a term as primary", func() bool { return n1.state("app") == api.StatePrimary })
	token, err := os.ReadFile(filepath.Join(cfg.DataDir, "cluster.token"))
	testenv.Must(t, err)
	client := &api.Client{Address: strings.TrimPrefix(n1.url, "http://"), HTTP: n1.http, Token: strings.TrimSpace(string(token))}
	cfg.Name, cfg.DataDir, cfg.Databases = "n2", filepath.Join(dir, "n2"), []Database{{Name: "app", Path: filepath.Join(dir, "copy.db")}}
	cfg.Peers, cfg.Token = []string{n1.peer()}, client.Token
	n2 := start(t, cfg)
	n2.waitFor("copy", func() bool { return n2.state("app") == api.StateStreaming })
	_, err = client.SyncArchived(t.Context(), "app", dbtest.Soon)
	testenv.Must(t, err)

	const received = `lsnode_archive_received_bytes_total{kind="get"}`
	before := n2.metric(received)
	tested, err := client.TestArchive(t.Context(), "app", dbtest.Soon)
	testenv.Must(t, err)
	if read := n2.metric(received) - before; read < 50_000 {
		t.Errorf("the follower has read %v bytes", read)
	}
	for _, n := range []*testNode{n1, n2} {
		n.waitFor("when that was", func() bool { return n.archived().TestedTXID == tested.TXID && n.archived().ProvenAt != "" })
		if age := float64(time.Now().Unix()) - n.metric(`lsnode_archive_tested_timestamp_seconds{database="app"}`); age < 0 || age > 600 {
			t.Errorf("it was tested %v s ago", age)
		}
	}

	flipLargest(t, archive)
	if _, err := client.TestArchive(t.Context(), "app", dbtest.Soon); err == nil || !strings.Contains(err.Error(), "damaged") {
		t.Errorf("with a wrong byte: %v", err)
	}
	n1.waitFor("a new snapshot", func() bool { return n1.status().Archive.State == api.ArchiveOK })
	_, err = client.TestArchive(t.Context(), "app", dbtest.Soon)
	testenv.Must(t, err)
	if told, err := os.ReadFile(filepath.Join(dir, "n1", "events.jsonl")); err != nil || !strings.Contains(string(told), `"type":"archive","node":"n1","change":"damaged","database":"app"`) {
		t.Errorf("no event tells of it: %s, %v", told, err)
	}
}

// archived returns the archive status of the node's first database.
func (r *testNode) archived() api.ArchiveDatabase {
	if all := r.status().Archive.Databases; len(all) > 0 {
		return all[0]
	}
	return api.ArchiveDatabase{}
}

// flipLargest flips one bit in the middle of the largest file under dir.
func flipLargest(t *testing.T, dir string) {
	t.Helper()
	var largest string
	var size int64
	testenv.Must(t, filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		info, err := e.Info()
		if err == nil && info.Size() > size {
			largest, size = path, info.Size()
		}
		return err
	}))
	b, err := os.ReadFile(largest)
	testenv.Must(t, err)
	b[size/2] ^= 1
	testenv.Must(t, os.WriteFile(largest, b, 0o644)) // overwrite in place to preserve the file's attributes
}
