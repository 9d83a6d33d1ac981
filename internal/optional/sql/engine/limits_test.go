package engine

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lsnode/lsnode/node/api/hrana"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func (c *client) queuedWriters() int {
	c.server.mu.Lock()
	defer c.server.mu.Unlock()
	return c.server.writers
}

// Writers that wait for the lock block neither readers nor the writers of other databases.
func TestWaitingWriters(t *testing.T) {
	c, elsewhere := newClient(t), newClient(t)
	c.task.Time, elsewhere.server = time.Minute, c.server
	app := c.application("BEGIN IMMEDIATE")
	var writers sync.WaitGroup
	const n = 3 * maxRunning
	for i := range n {
		sql := []string{"INSERT INTO t(at) VALUES(1)", "WITH x AS (SELECT 1) INSERT INTO t(at) SELECT * FROM x"}[i%2]
		writers.Go(func() { c.another().want("", "PRAGMA busy_timeout = 60000", sql) })
	}
	testenv.Eventually(t, "all writers are queued", func() bool { return c.queuedWriters() == n })
	c.want("2", "SELECT count(*) FROM t")
	elsewhere.want("", "DELETE FROM t")
	c.want("0", "PRAGMA busy_timeout = 0")
	c.fails("SQLITE_BUSY", "database is locked", "DELETE FROM t")
	if _, err := app.Exec("COMMIT"); err != nil {
		t.Fatal(err)
	}
	writers.Wait()
	c.want("50", "SELECT count(*) FROM t")
	if len(c.server.queues) != 0 {
		t.Errorf("queues are left: %v", c.server.queues)
	}
}

// During a switchover, a write transaction that has already started is allowed to finish. A writer queued
// behind it is told to run on the next primary.
func TestDrainWithQueuedWriter(t *testing.T) {
	c := newClient(t)
	c.task.Time = time.Minute
	queued, result := c.another(), make(chan string)
	queued.want("60000", "PRAGMA busy_timeout = 60000")
	c.want("", "BEGIN IMMEDIATE")
	go func() { result <- queued.run("DELETE FROM t") }()
	testenv.Eventually(t, "the writer is queued", func() bool { return c.queuedWriters() == 1 })
	go func() {
		c.server.drain(t.Context())
		close(result)
	}()
	if got := <-result; got != errNeedsPrimary.Error() {
		t.Errorf("the queued writer got %q", got)
	}
	c.want("", "DELETE FROM t WHERE id = 1", "COMMIT")
	<-result
}

// When too many transactions are open, the reader that has been idle longest loses its transaction. A writer
// can still commit.
func TestIdleReaders(t *testing.T) {
	c := newClient(t)
	var readers []*client
	for range maxOpen {
		reader := c.another()
		reader.want("2", "BEGIN", "SELECT count(*) FROM t")
		readers = append(readers, reader)
	}
	c.want("0", "BEGIN", "DELETE FROM t", "COMMIT", "SELECT count(*) FROM t")
	readers[0].fails(hrana.TransactionLost, "were open", "SELECT 1")
	readers[1].want("2", "SELECT count(*) FROM t")
}

// A client keeps its session state, such as saved SQL, when the server refuses one of its requests.
func TestRefusalKeepsStream(t *testing.T) {
	c := newClient(t)
	id, sql := int32(1), "SELECT last_insert_rowid()"
	store := hrana.Request{Type: "store_sql", SQLID: &id, SQL: &sql}
	if results, err := c.pipeline(store, store); err != nil || results[0].Error != nil || results[1].Error == nil {
		t.Fatalf("storing an ID twice: %+v, %v", results, err)
	}
	for range maxWaiting {
		c.server.waiting <- struct{}{}
	}
	for range maxRunning {
		c.server.running <- struct{}{}
	}
	if got := c.run("SELECT 1"); got != errBusy.Error() {
		t.Errorf("a full server: %q", got)
	}
	<-c.server.running
	c.task.Primary = false
	if _, err := c.pipeline(hrana.Request{Type: "close_sql", SQLID: &id}, executeAll("DELETE FROM t").Requests[0]); !errors.Is(err, errNeedsPrimary) {
		t.Errorf("a write on a follower: %v", err)
	}
	c.task.Primary = true
	results, err := c.pipeline(hrana.Request{Type: "execute", Stmt: &hrana.Stmt{SQLID: &id}})
	if err != nil || results[0].Error != nil || results[0].Response.Result.(*stmtResult).Rows.decode(t)[0][0].Value != "2" {
		t.Errorf("%+v, %v", results, err)
	}
}

// While other responses use all the memory, a script must not start and then fail halfway.
func TestScriptWaitsForMemoryBeforeItRuns(t *testing.T) {
	c := newClient(t)
	others := reservation{budget: &c.server.budget, limit: budgetFor(c.task)}
	others.add(others.limit + 1)
	sql := strings.Repeat("INSERT INTO t DEFAULT VALUES;", maxScriptResults)
	script := hrana.Request{Type: "sequence", SQL: &sql, WantRows: true}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	if _, commits, err := c.server.Run(ctx, c.task, &hrana.Pipeline{Requests: []hrana.Request{script}}); !errors.Is(err, errBusy) {
		t.Errorf("got %d commits and error %v, want %v", commits, err, errBusy)
	}
	others.release()

	// The second script exceeds the estimate, so it reserves memory while it runs.
	c.task.Time = time.Minute
	c.want("", "BEGIN")
	_, err := c.pipeline(script, script)
	testenv.Must(t, err)
	c.want("2002", "COMMIT", "SELECT count(*) FROM t")
}

// Unsent responses count against a shared memory budget. One response at a time may exceed the budget so that
// it can finish. A second large response waits until the first is released, while a small query still runs.
func TestMemoryBudget(t *testing.T) {
	c := newClient(t)
	c.task.Limits.Memory = 32 << 20
	large := executeAll("SELECT zeroblob(1000000) FROM (VALUES (1), (2), (3), (4), (5), (6), (7))")
	first, err := c.server.Execute(t.Context(), c.task, large, nil)
	if err != nil || first.Answer.Results[0].Error != nil {
		t.Fatal(err, first)
	}
	second := make(chan *Outcome)
	go func() {
		out, _ := c.server.Execute(t.Context(), c.task, large, nil)
		second <- out
	}()
	testenv.Eventually(t, "the second response waits", func() bool { return len(c.server.large) == 1 })
	c.want("2", "SELECT count(*) FROM t")
	first.Release()
	out := <-second
	if out == nil || out.Answer.Results[0].Error != nil {
		t.Fatalf("the second response: %+v", out)
	}
	if out.Release(); c.server.budget.used != 0 {
		t.Errorf("%d bytes are still reserved", c.server.budget.used)
	}
}

// The limits on a response also cover empty results, column names and error messages, not just rows.
func TestResponseWithoutRows(t *testing.T) {
	testenv.Extended(t, "is slow")
	c := newClient(t)
	c.task.Limits.Memory = 32 << 20
	if _, err := c.pipeline(make([]hrana.Request, 100_000)...); !errors.Is(err, errTooLong) {
		t.Errorf("100,000 requests: %v", err)
	}
	script := strings.Repeat("SELECT 1 WHERE 0;", 40_000)
	results, err := c.pipeline(hrana.Request{Type: "sequence", SQL: &script, WantRows: true})
	if err != nil {
		t.Fatal(err)
	}
	if all := results[0].Response.Result.(*batchResult).Errors; len(all) == 40_000 || all[len(all)-1].Code != hrana.ResponseTooLarge {
		t.Errorf("a script of 40,000 statements has %d results", len(all))
	}
	name := strings.Repeat("n", 60_000)
	for _, sql := range []string{"SELECT 1 AS " + name + " WHERE 0", "SELECT " + name} {
		results, err := c.pipeline(executeAll(slices.Repeat([]string{sql}, 400)...).Requests...)
		if err != nil {
			t.Fatal(err)
		}
		body, err := hrana.FormPipeline.Write(&hrana.Answer{Results: results}, nil)
		if err != nil || len(body) > maxResponse+400*(resultSize+freeText) {
			t.Errorf("%.20s: a response of %d bytes, %v", sql, len(body), err)
		}
	}
}

// The bytes that are charged for a response cover its encoding, whatever it consists of. They thus limit its size.
func TestResponseIsChargedInFull(t *testing.T) {
	c := newClient(t)
	c.want("", "CREATE TABLE u(v)")
	const rows = " FROM t a, t b, t c, t d, t e, t f"
	for _, sql := range []string{
		"SELECT * FROM t WHERE 0", "REPLACE INTO u(rowid) VALUES(random())", "SELECT " + strings.Repeat("x", 200), "SELECT NULL" + rows,
		"SELECT -9223372036854775807" + rows, "SELECT -1.2345678901234567e-6, -1.2345678901234567e-100" + rows, "SELECT x'01'" + rows,
		`SELECT '""\\<é' || char(1, 10, 0x2028)` + rows, `SELECT 1 AS "` + strings.Repeat("\xe9", 200) + `"`,
	} {
		batch := hrana.Request{Type: "batch", Batch: &hrana.Batch{Steps: slices.Repeat([]hrana.Step{{Stmt: hrana.Stmt{SQL: &sql}}}, 10)}}
		script := strings.Repeat(sql+";", 10)
		for i, requests := range [][]hrana.Request{
			{batch}, {batch}, executeAll(slices.Repeat([]string{sql}, 10)...).Requests, {{Type: "sequence", SQL: &script, WantRows: true}},
		} {
			task, results := c.task, max(len(requests), 11*(1-i/2))
			if i == 0 {
				task.Form = hrana.FormCursor
			}
			out := &Outcome{memory: reservation{budget: &c.server.budget, limit: budgetFor(task)}}
			r := &request{server: c.server, ctx: t.Context(), task: task, memory: &out.memory, bytesLeft: maxResponse}
			// A second request keeps the cursor from being streamed.
			if err := r.serve(&hrana.Pipeline{Requests: append(requests, hrana.Request{Type: "close"})}, nil, out); err != nil {
				t.Fatal(err)
			}
			body, err := task.Form.Write(out.Answer, out.Entries)
			if charged := (results+1)*resultSize + out.memory.used; err != nil || len(body) > charged {
				t.Errorf("%.40s, request %d: %d bytes, charged as %d: %v", sql, i, len(body), charged, err)
			}
			out.Release()
		}
	}
}

// Statements without rows run even if the response is full. A write that does not fit aborts its transaction.
func TestFullResponseCommitsAllOrNothing(t *testing.T) {
	for sql, want := range map[string]string{
		"SELECT * FROM t WHERE 0":             "1000",
		"SELECT * FROM t":                     "1000",
		"INSERT INTO u VALUES(1) RETURNING v": "0",
		"INSERT INTO u VALUES(1) RETURNING v AS " + strings.Repeat("n", freeText): "0",
	} {
		c := newClient(t)
		c.want("", "CREATE TABLE u(v)")
		inserts := slices.Repeat([]string{"INSERT INTO u VALUES(1)"}, 500)
		out := &Outcome{memory: reservation{budget: &c.server.budget, limit: budgetFor(c.task)}}
		r := &request{server: c.server, ctx: t.Context(), task: c.task, memory: &out.memory}
		all := slices.Concat([]string{"BEGIN"}, inserts, []string{sql}, inserts, []string{"COMMIT"})
		if err := r.serve(executeAll(all...), nil, out); err != nil {
			t.Fatal(err)
		}
		if failure := out.Answer.Results[len(all)-1].Error; (failure != nil) != (want == "0") {
			t.Errorf("%.50s: COMMIT: %v", sql, failure)
		}
		out.Release()
		c.want(want, "SELECT count(*) FROM u")
	}
}

// writerFunc is a Cursor that passes the response to a function.
type writerFunc func([]byte)

func (w writerFunc) Stream() io.Writer { return w }

func (w writerFunc) Write(p []byte) (int, error) {
	w(p)
	return len(p), nil
}

// A streamed batch returns nothing that was committed after its first rows were sent, with their bookmark.
func TestCursorReadsOneSnapshot(t *testing.T) {
	c := newClient(t)
	task, first, second := c.task, "SELECT zeroblob(100000)", "SELECT 'rows: ' || count(*) FROM t"
	task.Form = hrana.FormCursor
	batch := &hrana.Batch{Steps: []hrana.Step{{Stmt: hrana.Stmt{SQL: &first}},
		{Stmt: hrana.Stmt{SQL: &second}, Condition: &hrana.Condition{Type: "is_autocommit"}}}}
	var last string
	_, err := c.server.Execute(t.Context(), task, &hrana.Pipeline{Requests: []hrana.Request{{Type: "batch", Batch: batch}}},
		writerFunc(func(p []byte) {
			last = string(p)
			c.want("", "DELETE FROM t")
		}))
	if err != nil || !strings.Contains(last, "rows: 2") {
		t.Errorf("%.300s, %v", last, err)
	}
	c.task.Write = false // to borrow the cursor's connection
	c.want("0", "SELECT count(*) FROM t")
}

// stalledClient is a Cursor whose client reads nothing until resume is closed.
type stalledClient struct{ blocked, resume chan struct{} }

func (s stalledClient) Stream() io.Writer { return s }

func (s stalledClient) Write([]byte) (int, error) {
	close(s.blocked)
	<-s.resume
	return 0, io.ErrClosedPipe
}

// A client in a write transaction stops reading a streamed result. If it stalls past its time limit, the
// transaction is rolled back and other clients can write. If it drops the result before the limit, the
// transaction stays open and can commit.
func TestStalledCursor(t *testing.T) {
	testenv.Extended(t, "is slow")
	for _, limit := range []time.Duration{time.Second, time.Hour} {
		c := newClient(t)
		other := c.another()
		c.task.Time = limit
		c.want("", "BEGIN", "DELETE FROM t")
		task, sql := c.task, "SELECT zeroblob(100000) FROM (VALUES (1), (2))"
		task.Form = hrana.FormCursor
		p := &hrana.Pipeline{Baton: c.baton, Requests: []hrana.Request{{Type: "batch", Batch: &hrana.Batch{Steps: []hrana.Step{{Stmt: hrana.Stmt{SQL: &sql}}}}}}}
		client := stalledClient{make(chan struct{}), make(chan struct{})}
		go c.server.Execute(context.Background(), task, p, client)
		<-client.blocked
		if limit == time.Second {
			other.want("3", "INSERT INTO t(at) VALUES(1)", "SELECT count(*) FROM t")
			close(client.resume)
			c.fails(hrana.TransactionTimeout, "rolled back", "COMMIT")
			continue
		}
		close(client.resume)
		c.want("0", "COMMIT", "SELECT count(*) FROM t")
	}
}
