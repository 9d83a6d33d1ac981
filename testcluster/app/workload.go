package app

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// workload is a typical application's transaction, for measuring how many bytes its replication takes.
type workload struct {
	name   string
	schema string
	// add inserts as many rows as its parameter specifies. It also fills the table beforehand.
	add    string
	filled string // runs after the table is filled
	commit string // one transaction; if empty, add runs instead
	rows   int    // parameter of add in a transaction
}

const (
	series = `WITH RECURSIVE i(n) AS (SELECT 1 UNION ALL SELECT n+1 FROM i WHERE n<?) `

	eventSchema = `CREATE TABLE IF NOT EXISTS event(id INTEGER PRIMARY KEY, account, token, at, body);
		CREATE INDEX IF NOT EXISTS event_account ON event(account);
		CREATE INDEX IF NOT EXISTS event_token ON event(token)`
	// An event has about 100 bytes, and both indexed columns are random.
	addEvents = series + `INSERT INTO event(account, token, at, body)
		SELECT abs(random()%100000), lower(hex(randomblob(16))), unixepoch(),
			'viewed /products/'||abs(random()%100000)||' from '||lower(hex(randomblob(16))) FROM i`
	addJobs = `INSERT INTO job(state, due, arguments)
		SELECT 'ready', unixepoch(), json_object('task', 'send-mail', 'to', lower(hex(randomblob(16))))`
)

var workloads = []workload{
	{name: "insert", schema: eventSchema, add: addEvents, rows: 1},
	{name: "insert50", schema: eventSchema, add: addEvents, rows: 50},
	{name: "update", schema: eventSchema, add: addEvents,
		commit: `UPDATE event SET at=at+1 WHERE id=(SELECT 1+abs(random()%max(id)) FROM event)`},
	{name: "update10", schema: `CREATE TABLE IF NOT EXISTS profile(id INTEGER PRIMARY KEY, visits, data)`,
		add: series + `INSERT INTO profile(visits, data) SELECT 2, randomblob(88) FROM i`,
		commit: `WITH RECURSIVE i(n) AS (SELECT 1 UNION ALL SELECT n+1 FROM i WHERE n<10)
			UPDATE profile SET visits=visits+1 WHERE id IN (SELECT 1+abs(random()%(SELECT max(id) FROM profile)) FROM i)`},
	{
		name: "queue",
		schema: `CREATE TABLE IF NOT EXISTS job(id INTEGER PRIMARY KEY, state, due, arguments);
			CREATE INDEX IF NOT EXISTS job_due ON job(state, due)`,
		add: series + addJobs + ` FROM i`,
		// Finish the running job, start the oldest one, and add one.
		commit: `BEGIN IMMEDIATE; DELETE FROM job WHERE state='running';
			UPDATE job SET state='running' WHERE id=(SELECT id FROM job WHERE state='ready' ORDER BY due LIMIT 1);
			` + addJobs + `; COMMIT`,
	},
	{
		name: "fts", schema: `CREATE VIRTUAL TABLE IF NOT EXISTS note USING fts5(body)`, rows: 1,
		// Otherwise the first commits would merge the large segments that the initial load leaves.
		filled: `INSERT INTO note(note) VALUES('optimize')`,
		// A note has 20 words out of 5,000. The reference to i.n makes SQLite draw them again for each row.
		add: series + `INSERT INTO note(body) SELECT (
			WITH RECURSIVE w(k) AS (SELECT 1 UNION ALL SELECT k+1 FROM w WHERE k<20)
			SELECT group_concat(printf('%x', (1+abs(random()%5000))*2654435761%16777216), ' ') FROM w WHERE i.n) FROM i`,
	},
}

// runWorkload commits the transactions of the workload named by --mode. With --grow-to, it only inserts that
// many bytes of rows, at about 100 bytes each.
func runWorkload(ctx context.Context, r *run) (err error) {
	i := slices.IndexFunc(workloads, func(w workload) bool { return w.name == r.mode })
	if i < 0 {
		return fmt.Errorf("run workload %q: there is no such workload", r.mode)
	}
	w := workloads[i]
	c, err := Open(r.db, Settings{Busy: 5 * time.Second, Synchronous: r.sync, AutoCheckpoint: r.autockpt})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	if err := c.Exec(w.schema); err != nil {
		return fmt.Errorf("prepare tables: %w", err)
	}
	if r.maxSize > 0 {
		return c.Exec(w.add+";"+w.filled, r.maxSize/100)
	}
	if err := enablePreciseSleep(); err != nil {
		return err
	}
	start := Clock()
	r.report.First = start
	for n := int64(1); r.shouldContinue(ctx, start, n); n++ {
		r.waitUntilDue(start, n)
		if w.commit != "" {
			err = c.Exec(w.commit)
		} else {
			err = c.Exec(w.add, w.rows)
		}
		if err != nil {
			return fmt.Errorf("commit %d: %w", n, err)
		}
		r.report.Last = Clock()
		r.report.Count++
	}
	return nil
}
