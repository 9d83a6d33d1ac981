package sqlparity

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/lsnode/lsnode/node/api/hrana"
	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// TestLaggingFollower puts a follower behind a slow link. Clients that use only this follower and send no bookmark must
// still get the results of private connections.
func TestLaggingFollower(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "waits for a slow link")
	if why := testcluster.NetworkMissing(); why != "" {
		testenv.Missing(t, testenv.Root, "%s", why)
	}
	cluster, token := startCluster(t, testcluster.Options{Size: 3, Namespace: true})
	follower := client{t: t, node: cluster.Nodes[2], database: interleavedDatabase, token: token}
	reference := openReference(t)
	writer, reader := newTwin(t, reference), newTwin(t, reference)
	writer.run(follower, statement{sql: "CREATE TABLE notes(v)"})
	testenv.Must(t, cluster.Network.Throttle(3, 5_000_000))
	rows := statement{sql: "SELECT count(*) FROM notes"}
	for _, step := range [][2]string{
		{"INSERT INTO notes VALUES(randomblob(10000000))", rows.sql},
		{"ALTER TABLE notes ADD added DEFAULT 2", "SELECT added FROM notes"},
	} {
		writer.run(follower, statement{sql: step[0]})
		writer.run(follower, statement{sql: step[1]})
		reader = reader.reconnect(follower)
		reader.run(follower, statement{sql: step[1]})
	}
	t.Logf("the replica itself has %v", runShell(t, follower.node.DB(follower.database), "", unit{rows}))
}

// checkLongBatch sends a batch whose results exceed 16 MiB although they have no rows. Each step must have SQLite's
// result.
func checkLongBatch(c client) {
	const steps = 90_000
	empty := statement{sql: "SELECT 1 AS a, 2 AS b, 3 AS c WHERE 0"}
	b := &hrana.Batch{Steps: slices.Repeat([]hrana.Step{{Stmt: *empty.hrana()}}, steps)}
	_, body := c.request("v1/batch", map[string]any{"batch": b})
	var response struct{ Result hrana.BatchResult }
	testenv.Must(c.t, json.Unmarshal(body, &response))
	results, failures := response.Result.Results, response.Result.Errors
	if len(results) != len(b.Steps) || results[0] == nil {
		c.t.Fatalf("got %d results in %d bytes: %.200s", len(results), len(body), body)
	}
	want := newTwin(c.t, openReference(c.t)).runPrivately(empty)
	for i, r := range results {
		if r == nil || compare(unit{empty}, outcome{results: []result{c.resultOf(r)}}, want, false) != "" {
			c.t.Fatalf("step %d: got %+v and %v", i, r, failures[i])
		}
	}
}

// TestRetriesMatchOneRun lets a failover keep only the first commit of a request. A client that follows the manual's
// rules for retries must end up with the rows that SQLite has after running the request once.
func TestRetriesMatchOneRun(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "waits for a failover")
	cluster, token := startCluster(t, testcluster.Options{Size: 3})
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	old, others := cluster.Nodes[0], cluster.Nodes[1:]
	c := client{t: t, node: old, database: interleavedDatabase, token: token}
	w := newTwin(t, openReference(t))
	w.run(c, statement{sql: "CREATE TABLE notes(v)"})
	request, response, resume := pauseBetweenCommits(c)
	_, err := old.Run(ctx, "sync", c.database)
	testenv.Must(t, err)
	for _, n := range others {
		n.Crash()
	}
	resume()
	for len(response) == 0 && count(c, "second") == 0 && ctx.Err() == nil {
		time.Sleep(time.Millisecond)
	}
	testenv.Must(t, old.Stop())
	for _, n := range others {
		testenv.Must(t, cluster.StartNode(n))
	}
	c.node, err = cluster.WaitPrimary(ctx, old)
	testenv.Must(t, err)
	testenv.Must(t, old.Cont())

	var got struct {
		hrana.Error // if the whole request failed
		Results     []struct{ Error *hrana.Error }
	}
	body := <-response
	t.Logf("the response is %s", body)
	testenv.Must(t, json.Unmarshal(body, &got))
	for i, s := range request {
		failure := &got.Error
		if i < len(got.Results) {
			failure = got.Results[i].Error
		}
		if !s.changesRows() {
			continue
		}
		w.runPrivately(s)
		if failure != nil && (failure.Code != hrana.OutcomeUnknown || count(c, s.args[0].(string)) == 0) {
			c.pipeline(unit{s})
		}
	}
	w.run(c, statement{sql: "SELECT v FROM notes ORDER BY v"})
}

// pauseBetweenCommits sends a request with two INSERT statements to the primary, and takes the write lock after the
// first one. The second one runs when resume is called.
func pauseBetweenCommits(c client) (request unit, response chan []byte, resume func()) {
	t := c.t
	db, err := sql.Open("sqlite3", c.node.DB(c.database)+"?_txlock=immediate&_busy_timeout=60000")
	testenv.Must(t, err)
	t.Cleanup(func() { db.Close() })
	// A query between the statements leaves time to take the lock. A slow machine needs a longer query.
	for rows := 500_000; rows < 100_000_000; rows *= 4 {
		request = unit{{sql: "PRAGMA busy_timeout = 60000"}, {"INSERT INTO notes VALUES(?)", []any{"first"}},
			{sql: fmt.Sprintf("WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < %d) SELECT count(*) FROM n", rows)},
			{"INSERT INTO notes VALUES(?)", []any{"second"}}}
		response = c.start(request)
		for inserted := 0; inserted == 0 && len(response) == 0; time.Sleep(time.Millisecond) {
			testenv.Must(t, db.QueryRow("SELECT count(*) FROM notes").Scan(&inserted))
		}
		tx, err := db.Begin()
		testenv.Must(t, err)
		var inserted string
		if testenv.Must(t, tx.QueryRow("SELECT group_concat(v) FROM notes").Scan(&inserted)); inserted == "first" {
			return request, response, func() { testenv.Must(t, tx.Rollback()) }
		}
		_, err = tx.Exec("DELETE FROM notes")
		testenv.Must(t, err)
		testenv.Must(t, tx.Commit())
		<-response
	}
	t.Fatal("the request could not be paused between its commits")
	return
}

// start sends the statements as one pipeline in the background. The channel receives the response's body, or the
// reason why there is none.
func (c client) start(u unit) chan []byte {
	var p hrana.Pipeline
	for _, s := range u {
		p.Requests = append(p.Requests, hrana.Request{Type: "execute", Stmt: s.hrana()})
	}
	r, response := c.newRequest("v3/pipeline", p), make(chan []byte, 1)
	go func() {
		resp, err := c.do(r)
		if err != nil {
			response <- []byte(err.Error())
			return
		}
		defer resp.Body.Close()
		body, _ := io.ReadAll(resp.Body) // A truncated body fails to decode.
		response <- body
	}()
	return response
}

// count returns the number of rows with the given value in the node's own file.
func count(c client, v string) int {
	found := runShell(c.t, c.node.DB(c.database), "", unit{{"SELECT v FROM notes WHERE v = ?", []any{v}}})
	if found.failure != "" {
		c.t.Fatal(found.failure)
	}
	return len(found.results[0].rows)
}

// checkDataVersion polls PRAGMA data_version on one stream while the application commits on the primary.
func checkDataVersion(primary, follower client) {
	var baton, last string
	poll := func(c client) string {
		r, e := c.execute(&baton, statement{sql: "PRAGMA data_version"})
		if e != nil {
			c.t.Fatal(e)
		}
		return fmt.Sprint(r.rows)
	}
	for _, sql := range []string{"CREATE TABLE polled(v)", "INSERT INTO polled VALUES(1)", "DROP TABLE polled"} {
		if o := runShell(primary.t, primary.node.DB(primary.database), "", unit{{sql: sql}}); o.failure != "" {
			primary.t.Fatal(o.failure)
		}
		now := poll(primary)
		if again := poll(follower); now == last || again != now {
			primary.t.Errorf("%s: data_version was %s, then %s, and %s on the follower", sql, last, now, again)
		}
		last = now
	}
}
