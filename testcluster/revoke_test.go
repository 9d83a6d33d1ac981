package testcluster_test

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/api/hrana"
	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// TestRotationRevokesOpenRequests checks that rotating the cluster token cuts off a client that has only the
// old token. Its open transaction ends, and so does its stream of row changes.
//
// A client that picks up the new token keeps its transaction.
func TestRotationRevokesOpenRequests(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "starts a cluster for a less common case")
	testenv.Tool(t, "sqlite3")
	const db = testcluster.DatabaseName
	w := started(t, 2*time.Minute, testcluster.Options{Size: 3, Args: append([]string{"--changes", db}, calm...)})
	primary, follower := w.primary(), w.Nodes[1]
	if follower == primary {
		follower = w.Nodes[0]
	}
	w.checkSQL(primary, "", "CREATE TABLE notes(text)")
	run := func(c *api.Client, baton, sql string) string {
		t.Helper()
		body, err := json.Marshal(hrana.Pipeline{Baton: baton, Requests: []hrana.Request{{Type: "execute", Stmt: &hrana.Stmt{SQL: &sql}}}})
		testenv.Must(w.t, err)
		body, err = c.SQL(w.ctx, db, body, "majority", time.Hour)
		testenv.Must(w.t, err)
		var answer struct {
			Baton   string
			Results []struct{ Error *hrana.Error }
		}
		testenv.Must(w.t, json.Unmarshal(body, &answer))
		if err := answer.Results[0].Error; err != nil {
			t.Fatalf("%s: %v", sql, err)
		}
		return answer.Baton
	}

	old := &api.Client{Address: follower.HTTP, Token: w.tokenOf(follower).Reveal()}
	w.waitUntil("the follower has a change log", func() bool {
		return old.Changes(w.ctx, db, "", nil, func(api.Change) error { return api.ErrInvalid }) == api.ErrInvalid
	})
	streaming, ended := make(chan struct{}, 1), make(chan error, 1)
	go func() {
		ended <- old.Changes(w.ctx, db, "", nil, func(api.Change) error {
			select {
			case streaming <- struct{}{}:
			default:
			}
			return nil
		})
	}()
	select {
	case <-streaming:
	case err := <-ended:
		t.Fatal(err)
	}
	run(old, run(old, "", "BEGIN IMMEDIATE"), "INSERT INTO notes VALUES('revoked')")
	w.rotate(primary)
	<-ended
	testenv.Must(w.t, w.ctx.Err())
	w.waitUntil("the write lock is released", func() bool {
		return exec.CommandContext(w.ctx, "sqlite3", primary.DB(db), "BEGIN IMMEDIATE; ROLLBACK").Run() == nil
	})

	local := &api.Client{Address: follower.HTTP, TokenFile: filepath.Join(follower.DataDir, api.TokenFile)}
	baton := run(local, "", "BEGIN IMMEDIATE")
	rotated, rows := make(chan error, 1), 0
	go func() {
		_, err := primary.Exec(w.ctx, "token", "rotate", "--data-dir", primary.DataDir)
		rotated <- err
	}()
	for done := false; !done; rows++ {
		select {
		case err := <-rotated:
			testenv.Must(w.t, err)
			done = true
		case <-time.After(20 * time.Millisecond):
		}
		baton = run(local, baton, "INSERT INTO notes VALUES('kept')")
	}
	run(local, baton, "COMMIT")
	w.checkSQL(primary, fmt.Sprintf("text,n\nkept,%d", rows), "SELECT text, count(*) AS n FROM notes GROUP BY text")
}
