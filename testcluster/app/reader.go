package app

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/mattn/go-sqlite3"
)

// stateQuery reads the values needed to check the test database's consistency, all from one snapshot. Each
// writer numbers its commits and records its latest number in two tables. The values are:
//   - the sum of all account balances;
//   - the expected sum of the balances;
//   - the sum of all writers' latest numbers;
//   - the count of writers for which the two tables disagree.
const stateQuery = `SELECT (SELECT sum(balance) FROM account) || '|' || (SELECT value FROM meta WHERE name='total')
 || '|' || (SELECT coalesce(sum(seq),0) FROM last)
 || '|' || (SELECT count(*) FROM last l WHERE l.seq<>(SELECT max(seq) FROM register r WHERE r.worker=l.worker))`

// bankState is the parsed result of stateQuery.
type bankState struct {
	sum, total, seq, torn int64
}

func parseBankState(line string) (l bankState, err error) {
	if _, err := fmt.Sscanf(line, "%d|%d|%d|%d", &l.sum, &l.total, &l.seq, &l.torn); err != nil {
		return l, fmt.Errorf("read answer %q: %w", line, err)
	}
	return l, nil
}

// check returns an error if the balances do not add up to the expected total, or if the tables "register"
// and "last" disagree on a writer's latest sequence number.
func (l bankState) check() error {
	switch {
	case l.sum != l.total:
		return fmt.Errorf("the accounts hold %d together, not %d", l.sum, l.total)
	case l.torn != 0:
		return fmt.Errorf("for %d writers the register and the last number differ", l.torn)
	}
	return nil
}

// client is a way to read the database: in this process or through a subprocess. A client must not be
// reused after an error.
type client interface {
	// queryState runs stateQuery and returns its result.
	queryState() (string, error)
	// reopen closes the connection and opens a new one.
	reopen() error
	// close closes the connection and waits until it is closed.
	close() error
}

// runReader queries the database repeatedly. It fails on an error, on a violated invariant and, with --forward,
// if it sees an older state than before. With --reopen, it waits for a missing file instead of failing.
//
// With --looks, it appends its observations to the named file:
//
//	L TIME SEQ   a read succeeded; SEQ grows with each commit (see [Look])
//	M TIME       the database file was missing
func runReader(ctx context.Context, r *run) (err error) {
	if err := r.waitForTables(ctx); err != nil {
		return err
	}
	notes := io.Discard
	if r.observationsPath != "" {
		f, ferr := os.OpenFile(r.observationsPath, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644)
		if ferr != nil {
			return fmt.Errorf("open file of looks: %w", ferr)
		}
		defer func() { err = errors.Join(err, f.Close()) }()
		notes = f
	}
	start := time.Now()
	for n := int64(0); ctx.Err() == nil && (r.count == 0 || n < r.count); {
		n, err = r.readFrom(ctx, start, n, notes)
		if !r.reopen || !r.missing(err) {
			return err
		}
		if _, err := fmt.Fprintf(notes, "M %d\n", Clock()); err != nil {
			return fmt.Errorf("note look: %w", err)
		}
		if err := r.waitForTables(ctx); err != nil {
			return err
		}
	}
	return nil
}

// missing reports whether err can be explained by a database that is absent or not set up yet. Any non-nil
// error counts if the database file does not exist now.
func (r *run) missing(err error) bool {
	_, gone := os.Stat(r.db)
	return err != nil && (isMissing(err) || os.IsNotExist(gone))
}

// readFrom creates a client and reads with it until the run ends or an error occurs. The argument n is the
// number of reads so far, and readFrom returns the updated number.
func (r *run) readFrom(ctx context.Context, start time.Time, n int64, notes io.Writer) (at int64, err error) {
	c, err := newClient(r.client, r.db)
	if err != nil {
		return n, err
	}
	defer func() { err = errors.Join(err, c.close()) }()
	for ; ctx.Err() == nil && (r.count == 0 || n < r.count); n++ {
		r.pace(ctx, start, n)
		if r.reopenEvery > 0 && n%r.reopenEvery == r.reopenEvery-1 {
			if err := c.reopen(); err != nil {
				return n + 1, fmt.Errorf("open again after %d reads: %w", n, err)
			}
		}
		if err := r.readOnce(c, n, notes); err != nil {
			return n, fmt.Errorf("read %d: %w", n, err)
		}
		if err := r.maybeReport(); err != nil {
			return n, err
		}
	}
	return n, nil
}

// readOnce reads the database once and checks the invariants. It then writes a line to notes with the time and
// the sum of the writers' last sequence numbers.
func (r *run) readOnce(c client, n int64, notes io.Writer) error {
	startedAt := time.Now()
	line, err := c.queryState()
	if err != nil {
		return err
	}
	l, err := parseBankState(line)
	if err == nil {
		err = l.check()
	}
	if err != nil {
		return err
	}
	if r.monotonic && l.seq < r.report.Seq {
		return fmt.Errorf("went back from %d to %d", r.report.Seq, l.seq)
	}
	r.recordSuccess(time.Since(startedAt), l.seq)
	if _, err := fmt.Fprintf(notes, "L %d %d\n", r.report.Last, l.seq); err != nil {
		return fmt.Errorf("note look: %w", err)
	}
	return nil
}

// A Look records the time of one read of the test database, and how recent the data was.
//
// The Seq field is the sum of all writers' latest commit numbers, or negative if the database file was missing.
type Look struct {
	At, Seq int64
}

// Looks parses the observations that a reader wrote to its --looks file.
func Looks(path string) (looks []Look, err error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("read looks: %w", err)
	}
	defer f.Close()
	for lines := bufio.NewScanner(f); lines.Scan(); {
		l := Look{Seq: -1}
		kind, rest, _ := strings.Cut(lines.Text(), " ")
		if n, _ := fmt.Sscanf(rest, "%d %d", &l.At, &l.Seq); n < 1 || kind == "L" && n < 2 {
			break // the reader was killed in the middle of this line
		}
		looks = append(looks, l)
	}
	return looks, nil
}

// waitForTables blocks until the database and its tables exist or ctx is done. It waits only if the --reopen
// flag is set, which tells the application to tolerate a missing database.
func (r *run) waitForTables(ctx context.Context) error {
	for r.reopen && ctx.Err() == nil {
		c, err := Open(r.db, Settings{Busy: time.Second})
		if err == nil {
			var n int
			err = errors.Join(c.Row("SELECT count(*) FROM last", &n), c.Close())
		}
		if err == nil {
			return nil
		}
		// Keep waiting on SQLITE_NOTADB too. lsnode first creates an empty placeholder file and later installs
		// the replica. If this connection was opened between those two steps, its query can fail with that
		// error.
		if !isMissing(err) && !isCode(err, sqlite3.ErrNotADB) && !strings.Contains(err.Error(), "no such table") {
			return fmt.Errorf("wait for tables: %w", err)
		}
		sleep(ctx, 10*time.Millisecond)
	}
	return nil
}

// runHold holds one read transaction open until it is stopped, and checks that its snapshot never changes.
// After the transaction, the same connection must see a consistent state that is no older.
func runHold(ctx context.Context, r *run) (err error) {
	if err := r.waitForTables(ctx); err != nil {
		return err
	}
	c, err := Open(r.db, Settings{Busy: time.Second})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	const content = "SELECT count(*) || '|' || total(crc) || '|' || total(length(payload)) FROM register"
	var first, now, held, rows string
	if err := errors.Join(c.Exec("BEGIN"), c.Row(stateQuery, &first), c.Row(content, &held)); err != nil {
		return fmt.Errorf("begin: %w", err)
	}
	for ended := false; !ended; {
		sleep(ctx, 50*time.Millisecond)
		ended = ctx.Err() != nil
		if err := errors.Join(c.Row(stateQuery, &now), c.Row(content, &rows)); err != nil {
			return fmt.Errorf("read in the transaction: %w", err)
		}
		if now != first || rows != held {
			return fmt.Errorf("one transaction saw %s (%s) and then %s (%s)", first, held, now, rows)
		}
		r.report.Count++
		if err := r.maybeReport(); err != nil {
			return err
		}
	}
	if err := errors.Join(c.Exec("COMMIT"), c.Row(stateQuery, &now)); err != nil {
		return fmt.Errorf("read after the transaction: %w", err)
	}
	was, err := parseBankState(first)
	if err != nil {
		return err
	}
	is, err := parseBankState(now)
	if err == nil {
		err = is.check()
	}
	if err == nil && is.seq < was.seq {
		err = fmt.Errorf("went back from %d to %d after the transaction", was.seq, is.seq)
	}
	r.report.Seq = is.seq
	return err
}
