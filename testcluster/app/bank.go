package app

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/lsnode/lsnode/testcluster/oracle"
)

// Opening is the initial balance of each account. The sum of all balances never changes.
const Opening = 1000

const bankSchema = `
CREATE TABLE IF NOT EXISTS account(id INTEGER PRIMARY KEY, balance INTEGER NOT NULL, note TEXT NOT NULL DEFAULT '');
CREATE TABLE IF NOT EXISTS register(worker INTEGER, seq INTEGER, payload BLOB, crc INTEGER, PRIMARY KEY(worker, seq));
CREATE TABLE IF NOT EXISTS last(worker INTEGER PRIMARY KEY, seq INTEGER NOT NULL);
CREATE TABLE IF NOT EXISTS meta(name TEXT PRIMARY KEY, value INTEGER);
CREATE TABLE IF NOT EXISTS item(id INTEGER PRIMARY KEY, n INTEGER, body TEXT);`

// Prepare creates the database for the bank workload at path, in WAL mode and with the given number of
// accounts. Existing tables and rows are left unchanged.
func Prepare(path string, accounts int64) error {
	c, err := Open(path, Settings{Create: true, Busy: 5 * time.Second})
	if err != nil {
		return err
	}
	err = errors.Join(c.Exec("PRAGMA journal_mode=WAL"), c.Exec("BEGIN IMMEDIATE"), c.Exec(bankSchema),
		c.Exec("INSERT OR IGNORE INTO meta VALUES('total', ?)", accounts*Opening),
		c.Exec(`WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n WHERE i<?)
			INSERT OR IGNORE INTO account(id, balance) SELECT i, ? FROM n`, accounts, Opening),
		c.Exec("COMMIT"), c.Close())
	if err != nil {
		return fmt.Errorf("prepare bank: %w", err)
	}
	return nil
}

// writer commits transactions that each add a row to the table "register". It owns its database connection and,
// like a real application, can reopen it after an error.
type writer struct {
	*run
	rng      *rand.Rand
	log      *oracle.Log
	conn     *Conn
	accounts int64
	vacuumed bool
	stmts    map[string]*sql.Stmt
	remote   *stream      // If set, exec sends statements to the cluster instead of running them on conn.
	ack      func() error // Waits until the last commit is durable on a quorum; nil disables the wait.
}

func (r *run) newWriter() (*writer, error) {
	w := &writer{run: r, rng: rand.New(rand.NewPCG(r.seed, uint64(r.worker)))}
	if r.ack != "" {
		w.ack = newSyncer(r.ack).sync
	}
	if r.url != "" {
		far, err := newStream(r.url, r.tokenFile, r.db)
		if err != nil {
			return nil, err
		}
		w.remote = far
	}
	if r.url != "" || r.extension != "" {
		// With --url, commits go through a node's HTTP API. With --extension, they go through lsnode's SQLite
		// extension. Either way, a commit returns only once it is durable on a quorum, so no separate wait is
		// needed.
		w.ack = func() error { return nil }
	}
	if r.oracle != "" {
		log, err := oracle.OpenLog(r.oracle, r.worker)
		if err != nil {
			return nil, err
		}
		w.log = log
		// Seed with the next sequence number as well, so that a restarted writer generates different rows.
		w.rng = rand.New(rand.NewPCG(r.seed, uint64(r.worker)<<32+uint64(log.Next())))
	}
	return w, nil
}

func (w *writer) close() error {
	for _, stmt := range w.stmts { // SQLite does not close a connection with open statements
		stmt.Close()
	}
	err := w.conn.Close()
	if w.log != nil {
		err = errors.Join(err, w.log.Close())
	}
	return err
}

func (w *writer) open() error {
	if w.conn != nil {
		return nil
	}
	c, err := Open(w.db, Settings{Busy: 5 * time.Second, Synchronous: w.sync, AutoCheckpoint: w.autockpt})
	if err != nil {
		return err
	}
	if err := c.Row("SELECT count(*) FROM account", &w.accounts); err != nil {
		return errors.Join(err, c.Close())
	}
	if w.extension != "" {
		if err := c.Load(w.extension); err != nil {
			return errors.Join(err, c.Close())
		}
	}
	w.conn, w.stmts = c, map[string]*sql.Stmt{}
	return nil
}

func (w *writer) reset() {
	if w.conn == nil {
		return
	}
	for _, stmt := range w.stmts { // SQLite does not close a connection with open statements
		stmt.Close()
	}
	w.conn.Close()
	w.conn = nil
}

// exec runs a statement. It sends the statement to the nodes' HTTP API if --url is set, and otherwise uses the
// local connection.
func (w *writer) exec(query string, args ...any) error {
	if w.remote != nil {
		return w.remote.exec(query, args...)
	}
	stmt, err := w.prepared(query)
	if err != nil {
		return err
	}
	_, err = stmt.Exec(args...)
	return err
}

// row runs a single-column query on the local connection and scans the first row into dest.
func (w *writer) row(query string, dest any, args ...any) error {
	stmt, err := w.prepared(query)
	if err != nil {
		return err
	}
	return stmt.QueryRow(args...).Scan(dest)
}

// prepared returns the cached statement for query, preparing it on the current connection if necessary.
func (w *writer) prepared(query string) (_ *sql.Stmt, err error) {
	if w.stmts[query] == nil {
		if w.stmts[query], err = w.conn.Prepare(query); err != nil {
			delete(w.stmts, query)
		}
	}
	return w.stmts[query], err
}

// commit runs one transaction, which calls the change callback and inserts a row numbered seq into the table
// "register". If the writer keeps a commit log (w.log), commit records the attempt there, and then the outcome
// if it is known.
//
// Use [IsReadonly] and [IsBusy] to recognize retryable errors.
func (w *writer) commit(seq int64, payload []byte, change func() error) error {
	crc := oracle.Sum(payload)
	if err := w.exec("BEGIN IMMEDIATE"); err != nil {
		return err
	}
	// BEGIN IMMEDIATE can succeed on a read-only connection; only a write reveals the problem. Write first, so
	// that a rejected transaction is not recorded as an attempted commit.
	if err := change(); err != nil {
		return errors.Join(err, w.exec("ROLLBACK"))
	}
	if w.log != nil {
		if err := w.log.Intend(seq, crc, Clock()); err != nil {
			return err
		}
	}
	err := w.exec("INSERT INTO register(worker, seq, payload, crc) VALUES(?, ?, ?, ?)", w.worker, seq, payload, int64(crc))
	if err == nil {
		err = w.exec("INSERT INTO last VALUES(?, ?) ON CONFLICT(worker) DO UPDATE SET seq=excluded.seq", w.worker, seq)
	}
	if err != nil {
		return errors.Join(err, w.abort(seq))
	}
	if err := w.exec("COMMIT"); err != nil {
		if isDiscarded(err) && w.log != nil {
			return errors.Join(err, w.log.Discarded(seq))
		}
		if IsBusy(err) || IsReadonly(err) || isNotApplied(err) {
			return errors.Join(err, w.abort(seq))
		}
		return err // The commit may or may not have taken effect.
	}
	return w.committed(seq)
}

// committed records a successful commit in the writer's commit log. If w.ack is set, it then waits until the
// commit is durable on a quorum and, on success, logs the commit as synced. It does nothing if the writer has
// no commit log.
func (w *writer) committed(seq int64) error {
	if w.log == nil {
		return nil
	}
	if err := w.log.Committed(seq, Clock()); err != nil {
		return err
	}
	if w.ack == nil || w.ack() != nil {
		// The commit succeeded, but the writer did not ask for a quorum or did not get one. Tests expect such
		// commits, so return no error. Just do not log the commit as synced.
		return nil
	}
	w.report.Synced++
	return w.log.Synced(seq, Clock())
}

// abort rolls back the transaction with the given sequence number. If the writer keeps a commit log, abort
// records the rollback there.
func (w *writer) abort(seq int64) error {
	if err := w.exec("ROLLBACK"); err != nil {
		return fmt.Errorf("roll back: %w", err)
	}
	if w.log == nil {
		return nil
	}
	return w.log.Aborted(seq)
}

// transfer moves money between a few accounts.
func (w *writer) transfer() error {
	for range 1 + w.rng.IntN(3) {
		from, to, sum := 1+w.rng.Int64N(w.accounts), 1+w.rng.Int64N(w.accounts), w.rng.Int64N(100)
		if err := w.exec("UPDATE account SET balance=balance-? WHERE id=?", sum, from); err != nil {
			return err
		}
		if err := w.exec("UPDATE account SET balance=balance+? WHERE id=?", sum, to); err != nil {
			return err
		}
	}
	return nil
}

func (w *writer) payload(n int) []byte {
	b := make([]byte, n)
	for i := 0; i < n; i += 8 {
		v := w.rng.Uint64()
		for j := i; j < min(i+8, n); j++ {
			b[j], v = byte(v), v>>8
		}
	}
	return b
}

// runBank commits money transfers until it is stopped.
func runBank(ctx context.Context, r *run) error {
	return r.write(ctx, func(w *writer, seq int64) error {
		return w.commit(seq, w.payload(20+w.rng.IntN(200)), w.transfer)
	})
}

// runRegister appends rows of 20 bytes to 1 MiB to the register table. It makes no transfers.
func runRegister(ctx context.Context, r *run) error {
	return r.write(ctx, func(w *writer, seq int64) error {
		size := 20 + w.rng.IntN(1000)
		switch pick := w.rng.IntN(200); {
		case pick == 0:
			size = 1 << 20
		case pick < 20:
			size = 10_000 + w.rng.IntN(90_000)
		}
		return w.commit(seq, w.payload(size), func() error {
			return w.exec("UPDATE meta SET value=value WHERE name IS NULL")
		})
	})
}

// write calls step repeatedly, with the sequence number of the next commit, until the run ends. It
// continues after the errors that handleError tolerates and returns any other error.
func (r *run) write(ctx context.Context, step func(w *writer, seq int64) error) (err error) {
	w, err := r.newWriter()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, w.close()) }()
	seq := int64(1)
	if w.log != nil {
		seq = w.log.Next()
	}
	start, tries, refused := time.Now(), int64(0), int64(0)
	end := start.Add(r.stopAfter)
	for ctx.Err() == nil && (r.count == 0 || r.report.Count < r.count) && (r.stopAfter == 0 || time.Now().Before(end)) {
		// Restart the rate limiter after a rejected write. Otherwise the writer would later commit in a burst
		// to catch up with its schedule.
		if r.report.Refused > refused {
			start, tries, refused = time.Now(), 0, r.report.Refused
		}
		r.pace(ctx, start, tries)
		tries++
		startedAt := time.Now()
		err := w.open()
		if err == nil {
			err = step(w, seq)
		}
		if err == nil {
			r.recordSuccess(time.Since(startedAt), seq)
		} else if err = w.handleError(ctx, err); err != nil {
			return fmt.Errorf("commit %d: %w", seq, err)
		}
		seq++
		if w.log != nil {
			seq = w.log.Next()
		}
		if err := r.maybeReport(); err != nil {
			return err
		}
	}
	return nil
}

// handleError returns nil if the writer can retry after err, and otherwise returns err. Before returning nil,
// it counts the error in the report and prepares for the retry.
//
// Busy errors and failures of statements sent to the cluster (remoteError) are always retried. A read-only or
// missing database is retried with --reopen, and a full or failing disk with --reopen or --full.
func (w *writer) handleError(ctx context.Context, err error) error {
	switch sent := new(remoteError); {
	case IsBusy(err):
		w.report.Busy++
	case errors.As(err, &sent), w.reopen && (IsReadonly(err) || isMissing(err)):
		w.report.Refused++
		w.report.First = 0
		w.reset()
		sleep(ctx, w.retry)
	case (w.reopen || w.retryDiskErrors) && isDisk(err):
		w.report.Failed++
		w.reset()
		sleep(ctx, 10*time.Millisecond)
	default:
		return err
	}
	return nil
}

func (r *run) recordSuccess(took time.Duration, seq int64) {
	r.report.Count++
	r.report.Last = Clock()
	if r.report.First == 0 {
		r.report.First = r.report.Last
	}
	r.report.Seq = max(r.report.Seq, seq)
	r.report.Slowest = max(r.report.Slowest, int64(took))
	if took > r.slowThreshold {
		r.report.Slow++
	}
}
