package sftp_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/archivetest"
	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store/dir"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

// Polling a busy archive is cheap, because a poll guesses the file names of new segments (files of commits).
// With correct guesses, a poll transfers at most a tenth of the bytes of a full directory listing. The test
// also checks that polling finds a new epoch, and a segment whose name it cannot guess.
func TestPollCost(t *testing.T) {
	const sftpServer, old = "/usr/lib/openssh/sftp-server", 2000
	if _, err := os.Stat(sftpServer); err != nil {
		testenv.Missing(t, testenv.Tools, "%v", err)
	}
	root, responses := t.TempDir(), filepath.Join(t.TempDir(), "responses")
	server := serve(t, sftpServer+" | tee -a "+responses)
	writer, err := dir.New(root, nil)
	if err != nil {
		t.Fatal(err)
	}
	w := archivetest.Build(t, writer, "app", fmt.Sprintf("epoch 1\nsnapshot 1\nraw 2-%d", old))
	folder := layout.EpochFolder("app", 1, true)
	for txid := walstream.TXID(2); txid < old; txid++ {
		key := folder.Key(layout.Segment{Min: txid - 1, Max: txid - 1})
		if err := os.WriteFile(filepath.Join(root, key), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	trail, end := restore.NewTrail(restore.NewSource(open(t, options(server, root)), "app")), old
	// The update helper adds archive files with the given numbers of commits, and polls once. It returns how
	// many bytes the server sent for that poll.
	update := func(lengths ...int) (transferred int64) {
		t.Helper()
		for _, n := range lengths {
			w.Run(fmt.Sprintf("raw %d-%d", end+1, end+n))
			end += n
		}
		// Reset the log of the server's responses. Ignore the error, because the file does not exist before the
		// first poll.
		_ = os.Truncate(responses, 0)
		head, _, err := trail.Poll(t.Context())
		if err != nil || head.Position.TXID != walstream.TXID(end) {
			t.Fatalf("head %s, %v; want transaction %d", head.Position, err, end)
		}
		info, err := os.Stat(responses)
		if err != nil {
			t.Fatal(err)
		}
		return info.Size()
	}
	listing := update(1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1)
	update(1)
	for _, lengths := range [][]int{{1}, {3}, {2, 20}} {
		if got := update(lengths...); got > listing/10 {
			t.Errorf("segments %v: %d bytes, and a full listing has %d", lengths, got, listing)
		}
	}
	w.Run(fmt.Sprintf("raw %d-%d", end+1, end+200))
	end += 200
	// Advance the directory's modification time so that the poll notices the change. SFTP reports whole
	// seconds, so the test would otherwise have to wait.
	later := time.Now().Add(5 * time.Second)
	if err := os.Chtimes(filepath.Join(root, folder.Level(layout.LevelRaw)), later, later); err != nil {
		t.Fatal(err)
	}
	update()
	w.Run(fmt.Sprintf("epoch 2 parent 1 branch %d", end))
	update(1)
}
