package app

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// Clock returns the machine's monotonic time in nanoseconds. Its values are comparable across processes.
func Clock() int64 {
	var t unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &t); err != nil {
		return 0 // cannot happen on Linux
	}
	return t.Nano()
}

// probeBusy is the SQLite busy timeout for writes that only test whether a node is writable. It is short, so
// that a locked database does not delay the next test.
const probeBusy = 20 * time.Millisecond

// runProber continuously attempts a write that changes nothing, on both a long-lived and a fresh
// connection. It appends the results to the --intervals file:
//
//	W from until   the write lock was held for this entire interval
//	R from until   the write was rejected as read-only within this interval
//	S              a prober started; there is a gap in the observations before it
func runProber(ctx context.Context, r *run) (err error) {
	out, err := os.OpenFile(r.intervals, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644)
	if err != nil {
		return fmt.Errorf("open file of intervals: %w", err)
	}
	defer func() { err = errors.Join(err, out.Close()) }()
	if _, err := out.WriteString("S\n"); err != nil {
		return fmt.Errorf("note start: %w", err)
	}
	p := &prober{run: r}
	defer func() { err = errors.Join(err, p.longLived.Close()) }()
	start := time.Now()
	for n := int64(0); ctx.Err() == nil; n++ {
		r.pace(ctx, start, n)
		note, err := p.round()
		if err != nil && !isMissing(err) {
			return err
		}
		if note != "" {
			if _, err := out.WriteString(note); err != nil {
				return fmt.Errorf("note interval: %w", err)
			}
		}
		if err := r.maybeReport(); err != nil {
			return err
		}
		sleep(ctx, 2*time.Millisecond)
	}
	return nil
}

// prober is the state of runProber. Its connection longLived is reused across probes, and is nil while not
// open.
type prober struct {
	*run
	longLived *Conn
}

// round tests whether the database is writable, first on a fresh connection and then on p.longLived. If
// p.longLived is not open, round only opens it for the next call. It returns the results as log lines, in the
// format that [runProber] describes.
func (p *prober) round() (note string, err error) {
	fresh, err := Open(p.db, Settings{Busy: probeBusy})
	if err != nil {
		return "", err
	}
	note, err = p.probe(fresh)
	if err = errors.Join(err, fresh.Close()); err != nil {
		return "", err
	}
	if p.longLived == nil {
		p.longLived, err = Open(p.db, Settings{Busy: probeBusy})
		return note, err
	}
	second, err := p.probe(p.longLived)
	if err != nil {
		return note, err
	}
	if strings.HasPrefix(note, "W") && !strings.HasPrefix(second, "W") {
		// The write succeeded on a new connection but failed on p.longLived. SQLite keeps a connection
		// read-only once it has seen a read-only database. Close p.longLived, so that the next round reopens
		// it.
		err = p.longLived.Close()
		p.longLived = nil
		return note, err
	}
	return note + second, nil
}

// probe attempts one write and rolls it back. It returns the line to append to the --intervals file, or ""
// if the database was busy or missing.
func (r *run) probe(c *Conn) (note string, err error) {
	from := Clock()
	err = c.Exec("BEGIN IMMEDIATE")
	if err == nil {
		// A successful BEGIN IMMEDIATE does not prove that the database is writable. If the connection has seen
		// the database as read-only, it merely starts a read transaction. So run an UPDATE that matches no
		// rows, which fails with SQLITE_READONLY in that case.
		if err = c.Exec("UPDATE meta SET value=value WHERE name IS NULL"); err != nil {
			err = errors.Join(err, c.Exec("ROLLBACK"))
		}
	}
	answered := Clock()
	switch {
	case err == nil:
		until := Clock()
		if err := c.Exec("ROLLBACK"); err != nil {
			return "", fmt.Errorf("roll back probe: %w", err)
		}
		r.report.Count++
		return fmt.Sprintf("W %d %d\n", answered, until), nil
	case IsReadonly(err):
		r.report.Refused++
		return fmt.Sprintf("R %d %d\n", from, answered), nil
	case IsBusy(err):
		r.report.Busy++
		return "", nil
	case isMissing(err):
		return "", nil
	}
	return "", fmt.Errorf("probe: %w", err)
}

// Window is a time interval on [Clock]. [Windows] returns one for each period in which a node accepted the
// test's write attempts and rejected none.
type Window struct {
	From, Until int64
}

// The Windows function returns the time intervals in which a node accepted writes. It reads them from the log
// of the "prober" test application, which keeps attempting writes.
//
// The optional arguments are periods to exclude. Attempts that overlap such a period are ignored, and no
// returned interval extends across one.
func Windows(path string, except ...Window) ([]Window, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("read windows: %w", err)
	}
	defer f.Close()
	var found []Window
	open := false
	lines := bufio.NewScanner(f)
	for lines.Scan() {
		var from, until int64
		kind, rest, _ := strings.Cut(lines.Text(), " ")
		if kind == "S" {
			open = false
			continue
		}
		if n, _ := fmt.Sscanf(rest, "%d %d", &from, &until); n != 2 {
			break // the prober was killed in the middle of this line
		}
		if overlaps(except, Window{from, until}) {
			open = false
			continue
		}
		switch {
		case kind == "R":
			open = false
		case open && !overlaps(except, Window{found[len(found)-1].Until, until}):
			found[len(found)-1].Until = until
		default:
			found, open = append(found, Window{from, until}), true
		}
	}
	return found, lines.Err()
}

func overlaps(all []Window, w Window) bool {
	_, _, yes := Overlap(all, []Window{w})
	return yes
}

// Overlap returns the first pair of time intervals, one from a and one from b, that overlap. The last result is
// false if there is no such pair.
func Overlap(a, b []Window) (x, y Window, overlap bool) {
	for _, x := range a {
		for _, y := range b {
			if x.From <= y.Until && y.From <= x.Until {
				return x, y, true
			}
		}
	}
	return Window{}, Window{}, false
}
