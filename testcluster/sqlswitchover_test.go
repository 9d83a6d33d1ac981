package testcluster_test

import (
	"context"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/node/api/hrana"
	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// TestSwitchoverFailsNoSQL reads and writes through every node during planned switchovers. Every request must
// succeed, and every write must be applied exactly once.
func TestSwitchoverFailsNoSQL(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "keeps a cluster under load")
	w := started(t, 2*time.Minute, testcluster.Options{Size: 3, Args: calm})
	w.checkSQL(w.primary(), "", "CREATE TABLE notes(n)")
	running, stop := context.WithCancel(w.ctx)
	var (
		clients sync.WaitGroup
		written atomic.Int64
	)
	defer clients.Wait()
	defer stop()
	for _, n := range w.Nodes {
		for _, sql := range []string{"SELECT count(*) FROM notes", "INSERT INTO notes VALUES(1)"} {
			clients.Go(func() {
				for running.Err() == nil {
					if got := (&sqlStream{w: w}).run(n, sql); got != done {
						t.Errorf("%s: %s: %s", n.Name, sql, got)
						stop()
					} else if strings.HasPrefix(sql, "INSERT") {
						written.Add(1)
					}
				}
			})
		}
	}
	for range 4 {
		goal := written.Load() + 30
		w.waitUntil("writes between switchovers", func() bool { return written.Load() >= goal || running.Err() != nil })
		_, err := w.primary().Run(w.ctx, "switchover")
		testenv.Must(w.t, err)
	}
	stop()
	clients.Wait()
	w.checkSQL(w.primary(), fmt.Sprint("n\n", written.Load()), "SELECT count(*) AS n FROM notes")
}

// TestStreamOnLaggingFollower checks that a read sees the writes that its node has acknowledged, even if the node
// forwards it to a follower that lags. A stream that has written stays on its node after a switchover.
func TestStreamOnLaggingFollower(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "starts a cluster for a less common case")
	w := started(t, 2*time.Minute, testcluster.Options{Size: 3, Args: calm})
	old, stream := w.primary(), &sqlStream{w: w}
	w.checkSQL(old, "", "CREATE TABLE notes(n)")
	if got := stream.run(old, "INSERT INTO notes VALUES(1)"); got != done {
		t.Fatal(got)
	}
	_, err := old.Run(w.ctx, "switchover")
	testenv.Must(w.t, err)
	testenv.Must(w.t, w.WaitSettled(w.ctx))
	primary := w.primary()
	// Start the follower's worker now, or the follower would catch up while it starts.
	if got := stream.run(primary, "SELECT * FROM notes"); got != done {
		t.Fatal(got)
	}
	testenv.Must(w.t, old.Stop())
	w.checkSQL(primary, "", "INSERT INTO notes VALUES(randomblob(8000000))")
	answer := stream.begin(primary, "SELECT json('fails if the row is missing' || count(*)) FROM notes HAVING count(*) < 2")
	testenv.Must(w.t, old.Cont())
	if got := <-answer; got != done {
		t.Errorf("the read missed an acknowledged write: %s", got)
	}
}

// TestLargeSQLResponse checks that a 1 MB SQL response, which the nodes stream, arrives complete through
// every node. It covers both a read and a write.
func TestLargeSQLResponse(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "starts a cluster for a less common case")
	w := started(t, time.Minute, testcluster.Options{Size: 3, Args: calm})
	w.checkSQL(w.primary(), "", "CREATE TABLE notes(n)")
	for _, n := range w.Nodes {
		for _, sql := range []string{"SELECT hex(zeroblob(500000))", "INSERT INTO notes VALUES(1) RETURNING hex(zeroblob(500000))"} {
			body := w.post(n, "/db/app/v3/pipeline", `{"requests":[{"type":"execute","stmt":{"sql":"`+sql+`"}},{"type":"close"}]}`)
			got, err := io.ReadAll(body)
			testenv.Must(w.t, err)
			testenv.Must(w.t, body.Close())
			if text := string(got); !strings.Contains(text, strings.Repeat("0", 1_000_000)) || strings.Contains(text, `"@"`) ||
				!strings.HasSuffix(text, `{"type":"close"}}]}`) {
				t.Errorf("%s: %s: got %d bytes: %.200s", n.Name, sql, len(got), got)
			}
		}
	}
}

// TestUnconfirmedSQLWrite kills one of two data nodes in a cluster with a witness. The primary keeps its
// lease, but the witness stores no data, so a write cannot reach a majority. The primary must report the
// outcome as unknown, and not claim that the write had no effect.
func TestUnconfirmedSQLWrite(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "waits for several failovers or restarts")
	testenv.Tool(t, "sqlite3")
	w := newWorld(t, 2*time.Minute, testcluster.Options{Size: 3, Args: calm})
	first, second, witness := w.Nodes[0], w.Nodes[1], w.Nodes[2]
	first.Args = append(slices.Clone(first.Args), "--extension")
	so, err := library()
	testenv.Must(w.t, err)
	witness.Databases, witness.Args = nil, append(witness.Args, "--witness")
	testenv.Must(w.t, first.Start())
	_, err = first.WaitFor(w.ctx, "a primary", testcluster.IsPrimary)
	testenv.Must(w.t, err)
	testenv.Must(w.t, w.StartNode(second))
	testenv.Must(w.t, w.StartNode(witness))
	w.waitUntil("three voters", func() bool {
		s, err := first.Status(w.ctx)
		return err == nil && s.Voters() == 3 && testcluster.IsPrimary(s)
	})
	w.checkSQL(first, "", "CREATE TABLE notes(n)")
	second.Kill()
	executed := make(chan []byte, 1)
	go func() {
		out, _ := exec.CommandContext(w.ctx, "sqlite3", first.DB(testcluster.DatabaseName), ".load "+so,
			"SELECT lsnode_exec('INSERT INTO notes VALUES(2)')").CombinedOutput() // The test checks the output instead of the error.
		executed <- out
	}()
	body := w.post(first, "/db/app/v3/pipeline", `{"requests":[{"type":"execute","stmt":{"sql":"INSERT INTO notes VALUES(1)"}}]}`)
	defer body.Close()
	got, err := io.ReadAll(body)
	testenv.Must(w.t, err)
	if text := string(got); !strings.Contains(text, hrana.OutcomeUnknown) || strings.Contains(text, "nothing was changed") ||
		strings.Contains(text, "not run") {
		t.Errorf("got %s", got)
	}
	if out := string(<-executed); !strings.Contains(out, "(28)") || strings.Contains(out, "nothing was changed") {
		t.Errorf("lsnode_exec: got %q, want code 28", out)
	}
	w.checkSQL(first, "n\n2", "SELECT count(*) AS n FROM notes")
}

// TestDisconnectCancelsForwardedWrite checks that a write is canceled when its client disconnects. The client
// sends an endless INSERT to a follower, which forwards it to the primary. After the client disconnects, the
// primary must release the write lock.
func TestDisconnectCancelsForwardedWrite(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "starts a cluster for a less common case")
	testenv.Tool(t, "sqlite3")
	w := started(t, time.Minute, testcluster.Options{Size: 3, Args: calm})
	primary := w.primary()
	follower := w.Nodes[(slices.Index(w.Nodes, primary)+1)%len(w.Nodes)]
	w.checkSQL(primary, "", "CREATE TABLE notes(n)")
	ctx, disconnect := context.WithCancel(w.ctx)
	var client sync.WaitGroup
	defer client.Wait()
	defer disconnect()
	client.Go(func() {
		_, _ = follower.Run(ctx, "sql", "--time", "10m", testcluster.DatabaseName, // The command fails when the test cancels it.
			"INSERT INTO notes WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n) SELECT count(*) FROM n")
	})
	locked := func() bool {
		out, _ := exec.CommandContext(w.ctx, "sqlite3", primary.DB(testcluster.DatabaseName), ".timeout 500",
			"BEGIN IMMEDIATE; ROLLBACK").CombinedOutput()
		return strings.Contains(string(out), "locked")
	}
	w.waitUntil("the write holds the lock", locked)
	disconnect()
	w.waitUntil("the lock is released", func() bool { return !locked() })
	w.checkSQL(primary, "n\n0", "SELECT count(*) AS n FROM notes")
}
