package testcluster_test

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// TestEncryptedArchive enables encryption on an existing archive and then destroys the node. A restore must
// fail without the key and return all archived commits with it, and another node must be able to bootstrap
// from the archive.
func TestEncryptedArchive(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	t.Parallel()
	a := newArchived(t, 2*time.Minute, testcluster.Options{Args: calm})
	first, heir := a.startFirst(), a.Nodes[1]
	write := func() {
		t.Helper()
		_, err := a.writer(first, "bank", "--count", "100").Wait()
		testenv.Must(a.t, err)
	}
	write()
	a.waitArchived(first)
	testenv.Must(a.t, first.Terminate(20*time.Second))

	key := filepath.Join(a.Dir, "archive.key")
	recipient, err := first.Exec(a.ctx, "archive", "keygen", "-o", key)
	testenv.Must(a.t, err)
	for _, n := range a.Nodes {
		n.Args = append([]string{"--archive-recipient", strings.TrimSpace(string(recipient)), "--archive-identity", key}, n.Args...)
	}
	testenv.Must(a.t, a.StartNode(first))
	_, err = first.WaitFor(a.ctx, "a primary with an encrypted archive", func(s testcluster.Status) bool { return testcluster.IsPrimary(s) && s.Archive.Encrypted })
	testenv.Must(a.t, err)
	write()
	sure := a.archivedRecords(first)
	a.destroy(first)

	from, path := a.url+"/"+testcluster.DatabaseName, filepath.Join(a.Dir, "restored.db")
	if out, err := first.Exec(a.ctx, "restore", from, "-o", path); err == nil || !strings.Contains(err.Error()+string(out), "--identity") {
		t.Errorf("restored without the key: %s, %v", out, err)
	}
	_, err = first.Exec(a.ctx, "restore", from, "-o", path, "--identity", key)
	testenv.Must(a.t, err)
	a.checkCommits(path, sure)

	heir.Peers, heir.TokenFile = nil, a.token
	testenv.Must(a.t, a.StartNode(heir))
	_, err = heir.WaitFor(a.ctx, "a primary", testcluster.IsPrimary)
	testenv.Must(a.t, err)
	a.checkCommits(heir.DB(testcluster.DatabaseName), sure)
}
