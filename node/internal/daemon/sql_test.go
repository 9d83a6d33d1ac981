package daemon

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/core/httpapi"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/api/hrana"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

// A follower that cannot apply commits still lets clients read their own writes, without a bookmark.
func TestSQLReadsOwnWritesOnStalledFollower(t *testing.T) {
	dir := t.TempDir()
	n1, _ := startPrimary(t, dir)
	n2 := startNonvoter(t, dir, n1)
	n2.waitFor("a copy", func() bool { return n2.state("app") == api.StateStreaming })
	primary, follower := n1.node.Load(), n2.node.Load()
	run := func(n *Node, baton, statement, want string) (next string) {
		t.Helper()
		pipeline, err := json.Marshal(hrana.Pipeline{Baton: baton, Requests: []hrana.Request{{Type: "execute", Stmt: &hrana.Stmt{SQL: &statement}}}})
		testenv.Must(t, err)
		a, err := n.SQL(t.Context(), httpapi.SQLRequest{Database: "app", Write: true, Pipeline: pipeline, Visible: time.Millisecond})
		var response struct{ Baton string }
		testenv.Must(t, errors.Join(err, json.Unmarshal(a.Body, &response)))
		if !strings.Contains(string(a.Body), want) {
			t.Errorf("%s: got %s, want %s", statement, a.Body, want)
		}
		return response.Baton
	}
	const whichFile, ok = "SELECT file FROM pragma_database_list", `"type":"ok"`
	replica := follower.databases.Known("app")
	func() {
		defer replica.LockContent()()
		// Only the baton tells the follower of this write.
		baton := run(primary, "", "ALTER TABLE t ADD added", ok)
		run(follower, baton, "SELECT * FROM t", `"added"`)
		run(follower, "", whichFile, replica.Path)
		// The follower acknowledges this write, and the reader has a new stream.
		run(follower, "", "INSERT INTO t VALUES('mine', 1)", ok)
		run(follower, "", "SELECT * FROM t", `"mine"`)
	}()
	last, err := primary.Committed(t.Context(), "app")
	testenv.Must(t, errors.Join(err, follower.Wait(t.Context(), "app", last)))
	run(follower, "", whichFile, replica.Path)
}

// At the end of a term, a node drops its lease before its role. After a pause, its successor can have later commits then.
func TestSQLOnPrimaryWithoutLeaseRespectsBookmark(t *testing.T) {
	dir := t.TempDir()
	n1, _ := startPrimary(t, dir)
	n2 := startNonvoter(t, dir, n1)
	n2.waitFor("a copy", func() bool { return n2.state("app") == api.StateStreaming })
	primary := n1.node.Load()
	own, err := primary.Committed(t.Context(), "app")
	testenv.Must(t, err)
	successors := own
	successors.Epoch++
	// The successor has reused the TXID of a commit that only this node has.
	// A client names a commit with a bookmark, or with the replication_index of a statement.
	read := func(n *Node, bookmark walstream.Position, index hrana.Index, timeout time.Duration) error {
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		defer cancel()
		const pipeline = `{"requests":[{"type":"execute","stmt":{"sql":"SELECT * FROM t","replication_index":%s}}]}`
		_, err := n.SQL(ctx, httpapi.SQLRequest{Database: "app", Seen: bookmark, Pipeline: fmt.Appendf(nil, pipeline, index)})
		return err
	}
	lease := primary.roles.Lease()
	primary.roles.SetLease(nil)
	testenv.Must(t, read(primary, own, replicationIndex(own), time.Minute))
	for name, n := range map[string]*Node{"the primary": primary, "a follower": n2.node.Load()} {
		if read(n, successors, "0", time.Second) == nil {
			t.Errorf("a read through %s has returned data that is older than its bookmark", name)
		}
		if read(n, walstream.Position{}, replicationIndex(successors), time.Second) == nil {
			t.Errorf("a read through %s has returned data that is older than its replication_index", name)
		}
	}
	// The lease proves that no such commit exists. The forwarded read gets there only if the primary refuses it early
	// enough for a retry.
	defer time.AfterFunc(time.Second, func() { primary.roles.SetLease(lease) }).Stop()
	testenv.Must(t, read(n2.node.Load(), walstream.Position{}, replicationIndex(successors), 9*time.Second))
	testenv.Must(t, read(primary, successors, replicationIndex(successors), time.Minute))
}

// startSQLPrimary starts a primary with one database, named "app". The given shell script runs before the
// node's SQL worker process starts, so that a test can delay the worker.
func startSQLPrimary(t *testing.T, script string) (n *Node, path string) {
	t.Helper()
	dir := t.TempDir()
	path = filepath.Join(dir, "app.db")
	dbtest.CreateTable(t, path)
	r := start(t, Config{Name: "n1", DataDir: filepath.Join(dir, "n1"), Databases: []Database{{Path: path}},
		Worker: []string{"/bin/sh", "-c", script + `; exec "$0" "$1"`, os.Args[0], workerArgument}})
	r.waitFor("a term as primary", func() bool { return r.state("app") == api.StatePrimary })
	return r.node.Load(), path
}

// The response to an SQL query carries a bookmark, which identifies the last commit that the query could see.
// It must cover even a commit made between the request's arrival and its execution.
func TestSQLBookmarkCoversRead(t *testing.T) {
	gate := filepath.Join(t.TempDir(), "gate")
	testenv.Must(t, syscall.Mkfifo(gate, 0o600))
	n, path := startSQLPrimary(t, "read _ <'"+gate+"'")
	answered := make(chan httpapi.SQLAnswer, 1)
	go func() {
		a, err := n.SQL(t.Context(), httpapi.SQLRequest{Database: "app",
			Pipeline: []byte(`{"requests":[{"type":"execute","stmt":{"sql":"SELECT * FROM t"}}]}`)})
		if err != nil {
			t.Error(err)
		}
		answered <- a
	}()
	// Wait until the node has received the query. The query makes the node launch its SQL worker, whose startup
	// script opens this FIFO for reading. OpenFile blocks until then.
	f, err := os.OpenFile(gate, os.O_WRONLY, 0)
	testenv.Must(t, err)
	defer f.Close()
	dbtest.SQLite(t, path, "INSERT INTO t VALUES('late')")
	synced, err := n.Sync(t.Context(), "app")
	testenv.Must(t, errors.Join(err, f.Close()))
	if a := <-answered; !strings.Contains(string(a.Body), "late") || a.At.Bookmark() != synced.Bookmark {
		t.Errorf("bookmark %s, want %s, for %s", a.At.Bookmark(), synced.Bookmark, a.Body)
	}
}

// The field SQLAnswer.Open identifies an open transaction. It must be set even if the response streams its
// rows. The HTTP server uses the field to roll the transaction back if the client's token is revoked.
func TestSQLCursorReportsOpenTransaction(t *testing.T) {
	n, _ := startSQLPrimary(t, ":")
	begun, err := n.SQL(t.Context(), httpapi.SQLRequest{Database: "app", Write: true,
		Pipeline: []byte(`{"requests":[{"type":"execute","stmt":{"sql":"BEGIN IMMEDIATE"}}]}`)})
	testenv.Must(t, err)
	a, err := n.SQL(t.Context(), httpapi.SQLRequest{Database: "app", Write: true, Form: hrana.FormCursor,
		Pipeline: []byte(`{"baton":"` + begun.Open + `","batch":{"steps":[{"stmt":{"sql":"SELECT 1"}}]}}`)})
	if err != nil || a.Rows == nil {
		t.Fatalf("not streamed: %s, %v", a.Body, err)
	}
	defer a.Rows.Close()
	if body, err := io.ReadAll(a.Rows); err != nil || a.Open == "" || !strings.Contains(string(body), a.Open) {
		t.Errorf("open transaction %q for %s, %v", a.Open, body, err)
	}
}
