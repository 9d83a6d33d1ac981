package testcluster_test

import (
	"bytes"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
	"github.com/lsnode/lsnode/testcluster/s3server"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// litestreamBinary builds the pinned Litestream. The variable LITESTREAM selects another binary, such as version 0.3.
func litestreamBinary(t *testing.T) string {
	t.Helper()
	if !long() {
		t.Skip("builds Litestream; LSNODE_LONG=1 runs it")
	}
	if path := os.Getenv("LITESTREAM"); path != "" {
		return path
	}
	tool := exec.CommandContext(t.Context(), "go", "tool", "-n", "litestream")
	tool.Dir = "../tools/litestream"
	out, err := tool.Output()
	if err != nil {
		t.Fatalf("build litestream: %v", err)
	}
	return strings.TrimSpace(string(out))
}

// TestLitestreamRestoresNode checks that unmodified Litestream can restore from lsnode's S3 archive, given the
// folder of an epoch that has a snapshot. The result must be byte for byte the same as lsnode's own restore,
// and as the node's database after a checkpoint.
func TestLitestreamRestoresNode(t *testing.T) {
	t.Parallel()
	litestream := litestreamBinary(t)
	a := newOnS3(t, 5*time.Minute, testcluster.Options{Size: 1, Args: []string{"--archive-compaction", "2s,10s"}})
	n := a.startFirst()
	for range 2 { // Each iteration ends by restarting the node, which begins a new epoch.
		mixed := a.writer(n, "mixed", "--rate", "50", "--blob", fmt.Sprint(1<<20))
		a.waitMore(mixed, 100)
		_, err := n.Run(a.ctx, "snapshot", testcluster.DatabaseName)
		testenv.Must(a.t, err)
		bank := a.writer(n, "bank", "--rate", "100")
		a.waitMore(mixed, 100)
		a.waitMore(bank, 300)
		a.finish(bank, mixed)
		ours := a.checkArchive(n)
		want, err := os.ReadFile(ours.path)
		testenv.Must(a.t, err)
		q := url.Values{"endpoint": {a.server.Endpoint()}, "region": {s3server.Region}, "forcePathStyle": {"true"}}
		folder := fmt.Sprintf("s3://%s/%s/%s/%s?%s", s3server.Bucket, prefix, testcluster.DatabaseName, ours.Epoch, q.Encode())
		path := filepath.Join(t.TempDir(), "theirs.db")
		restore := exec.CommandContext(a.ctx, litestream, "restore", "-o", path, folder)
		restore.Env = append(os.Environ(), "AWS_CA_BUNDLE=") // Litestream 0.5 fails if it is set, and this server uses plain HTTP
		if out, err := restore.CombinedOutput(); err != nil {
			t.Fatalf("litestream restore %s: %v: %s", folder, err, out)
		}
		got, err := os.ReadFile(path)
		testenv.Must(a.t, err)
		if !bytes.Equal(got, want) || got[18] != 2 || got[19] != 2 {
			t.Errorf("epoch %s: litestream restores %d bytes with versions %d and %d, lsnode %d", ours.Epoch, len(got), got[18], got[19], len(want))
		}
		testenv.Must(a.t, n.Terminate(30*time.Second))
		if own := checkpointed(a.world, n); !bytes.Equal(got, own) {
			t.Errorf("epoch %s: litestream restores %d bytes, the node's file has %d and others", ours.Epoch, len(got), len(own))
		}
		testenv.Must(a.t, a.StartNode(n))
		_, err = n.WaitFor(a.ctx, "a primary", testcluster.IsPrimary)
		testenv.Must(a.t, err)
	}
}

// checkpointed returns the bytes of a stopped node's database, with the WAL checkpointed into it. It works
// on a copy of the files. It resets header bytes 18 and 19 (the file format versions) to 2, which removes
// lsnode's read-only marker.
func checkpointed(w *world, n *testcluster.Node) []byte {
	w.t.Helper()
	path := filepath.Join(w.t.TempDir(), "own.db")
	for _, suffix := range []string{"", "-wal"} {
		b, err := os.ReadFile(n.DB(testcluster.DatabaseName) + suffix)
		if os.IsNotExist(err) {
			continue
		}
		testenv.Must(w.t, err)
		if suffix == "" {
			b[18], b[19] = 2, 2
		}
		testenv.Must(w.t, os.WriteFile(path+suffix, b, 0o644))
	}
	c, err := app.Open(path, app.Settings{})
	testenv.Must(w.t, err)
	testenv.Must(w.t, c.Exec("PRAGMA wal_checkpoint(TRUNCATE)"))
	testenv.Must(w.t, c.Close())
	b, err := os.ReadFile(path)
	testenv.Must(w.t, err)
	b[18], b[19] = 2, 2
	return b
}
