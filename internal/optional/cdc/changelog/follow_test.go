package changelog

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/pull"
)

// followAsync starts a reader. It returns a channel that receives a line for each event, and finally the error.
func followAsync(t *testing.T, f *Feed, since string, filter Filter) <-chan string {
	lines, done := make(chan string, 1000), make(chan struct{})
	t.Cleanup(func() { <-done })
	go func() {
		defer close(done)
		lines <- fmt.Sprint("error ", f.FollowFilter(t.Context(), since, filter, func(e Event) error {
			lines <- fmt.Sprintf("%s %s", e.Type, e.Data)
			return nil
		}))
	}()
	return lines
}

// linesThrough returns the lines up to the first one that contains text.
func linesThrough(t *testing.T, lines <-chan string, text string) (all string) {
	t.Helper()
	for timeout := time.After(dbtest.Soon); !strings.Contains(all, text); {
		select {
		case line := <-lines:
			all += line + "\n"
		case <-timeout:
			t.Fatalf("no %q after:\n%s", text, all)
		}
	}
	return all
}

// A reader that wants only new events gets nothing from the transactions that the change log has yet to record,
// even if they reset it.
func TestNewReaderSkipsBacklog(t *testing.T) {
	for name, backlog := range map[string][]int{"small": {10}, "oversized": {10, 3000}} {
		t.Run(name, func(t *testing.T) {
			w := newFixture(t)
			w.Commit("CREATE TABLE t(v)", false)
			f, _ := w.startFeedWith(Config{Dir: t.TempDir(), KeepBytes: 64 << 10, KeepFor: time.Hour})
			w.awaitLogged(f)
			for _, n := range backlog {
				w.Commit(series(n)+"INSERT INTO t SELECT 'old' FROM c", true)
			}
			lines := followAsync(t, f, "", Filter{})
			testenv.Eventually(t, "the reader", f.HasReaders)
			w.MarkDurable()
			all := linesThrough(t, lines, " ") // the first heartbeat
			w.Commit("INSERT INTO t VALUES('new')", false)
			if all += linesThrough(t, lines, `"new"`); strings.Contains(all, "old") || strings.Contains(all, Begin) {
				t.Errorf("received:\n%.500s", all)
			}
		})
	}
}

// A new reader starts at the end of the change log if the backlog is trimmed before the reader has skipped it.
func TestNewReaderSkipsTrimmedBacklog(t *testing.T) {
	w := newFixture(t)
	w.Commit("CREATE TABLE t(v)", false)
	f, _ := w.startFeed(t.TempDir())
	w.awaitLogged(f)
	r := &reader{feed: f}
	defer r.at.close()
	r.moveToEnd()
	w.Commit("INSERT INTO t VALUES('old')", false)
	w.awaitLogged(f)
	f.mu.Lock()
	err := errors.Join(f.store.rotate(f.at, ""), f.store.trim(0, 0))
	f.mu.Unlock()
	testenv.Must(t, errors.Join(err, r.skipTo(t.Context(), w.At())))
	if r.id.at != w.At() || r.id.scan != nil || r.at.before(f.store.end()) {
		t.Errorf("the reader is at %v", r.id)
	}
}

// failingDatabase cannot be copied while broken is set.
type failingDatabase struct {
	Database
	broken atomic.Bool
}

func (d *failingDatabase) Snapshot(ctx context.Context) (*pull.Snapshot, error) {
	if d.broken.Load() {
		return nil, errors.New("disk failure")
	}
	return d.Database.Snapshot(ctx)
}

func TestStallEndsStreams(t *testing.T) {
	w := newFixture(t)
	w.Commit("CREATE TABLE t(v)", false)
	db := &failingDatabase{Database: w}
	f, _ := w.startFeedWith(Config{Dir: t.TempDir(), Database: db, KeepBytes: 64 << 10, KeepFor: time.Hour, stallGrace: time.Nanosecond})
	client, sink := followAsync(t, f, "", Filter{FailStalled: true}), followAsync(t, f, "", Filter{})
	linesThrough(t, client, " ")
	linesThrough(t, sink, " ")
	db.broken.Store(true)
	w.Commit(series(300)+"INSERT INTO t SELECT hex(zeroblob(200)) FROM c", false) // requires a reset
	const want = "error the change log is stalled on this node: disk failure"
	linesThrough(t, client, want)
	linesThrough(t, followAsync(t, f, "", Filter{FailStalled: true}), want)
	if all := linesThrough(t, followAsync(t, f, w.At().Bookmark(), Filter{}), want); strings.Contains(all, Begin) {
		t.Errorf("a reader ahead of the stalled change log received:\n%s", all)
	}
	db.broken.Store(false)
	linesThrough(t, sink, Complete)
	w.Commit("INSERT INTO t VALUES('later')", false)
	linesThrough(t, sink, `"later"`)
	testenv.Eventually(t, "the stall to end", func() bool { _, err := f.Stalled(); return err == nil })
}

// Tables whose names differ only in bytes that are not UTF-8 affect only the readers that select them. Those
// readers get the right rows once one table is renamed.
func TestIndistinguishableNames(t *testing.T) {
	w := newFixture(t)
	w.Commit("CREATE TABLE t(v)", false)
	f, _ := w.startFeed(t.TempDir())
	w.awaitLogged(f)
	since := w.At().Bookmark()
	w.Commit("CREATE TABLE z\xf6ge(v); CREATE TABLE z\xfcge(v); INSERT INTO z\xf6ge VALUES('o'); INSERT INTO z\xfcge VALUES('u')", false)
	w.Commit("INSERT INTO t VALUES('other')", false)
	linesThrough(t, followAsync(t, f, since, Filter{Tables: []string{"t"}}), `"other"`)
	for _, since := range []string{since, Start} {
		linesThrough(t, followAsync(t, f, since, Filter{}), "error events cannot distinguish")
	}
	w.Commit("ALTER TABLE z\xfcge RENAME TO zuege", false)
	w.awaitLogged(f)
	all := linesThrough(t, followAsync(t, f, since, Filter{}), Complete)
	if n := strings.Count(all, `"op":"r"`); n != 2 {
		t.Errorf("%d rows were resent:\n%s", n, all)
	}
}

// Columns whose names differ only in such bytes would be duplicate keys in an event.
func TestIndistinguishableColumns(t *testing.T) {
	w := newFixture(t)
	w.Commit("CREATE TABLE t(gr\xfc\xdfe)", false)
	f, _ := w.startFeed(t.TempDir())
	w.awaitLogged(f)
	since := w.At().Bookmark()
	w.Commit("CREATE TABLE verbs(z\xf6ge, z\xfcge); INSERT INTO verbs VALUES('o', 'u'); INSERT INTO t VALUES('other')", false)
	linesThrough(t, followAsync(t, f, since, Filter{Tables: []string{"t"}}), `"other"`)
	for _, since := range []string{since, Start} {
		linesThrough(t, followAsync(t, f, since, Filter{}), "error events cannot distinguish the columns")
	}
	w.Commit("ALTER TABLE verbs RENAME z\xfcge TO zuege", false)
	w.awaitLogged(f)
	if all := linesThrough(t, followAsync(t, f, since, Filter{}), Complete); !strings.Contains(all, `"zuege":"u"`) {
		t.Errorf("the row was not resent:\n%s", all)
	}
	since = w.At().Bookmark()
	w.Commit("ALTER TABLE verbs ADD z\xfcge; UPDATE verbs SET z\xfcge = 'again'", false)
	w.Commit("ALTER TABLE verbs DROP z\xfcge", false)
	w.awaitLogged(f)
	linesThrough(t, followAsync(t, f, since, Filter{}), `"op":"r"`)
}

func TestCopiesAreReported(t *testing.T) {
	w := newFixture(t)
	w.Commit("CREATE TABLE gone(v); CREATE TABLE users(id, email, hash, created_at, updated_at); CREATE TABLE tokens(token)", false)
	w.Commit("INSERT INTO users(id) VALUES(1); INSERT INTO tokens VALUES(1); CREATE TABLE unused(p, q)", false)
	f, _ := w.startFeed(t.TempDir())
	w.awaitLogged(f)
	since := w.At().Bookmark()
	w.Commit("DROP TABLE gone", false)
	w.Commit("VACUUM", false) // moves the empty table to the root page that tokens had
	w.Commit(`CREATE TABLE backup(ID, Hash); CREATE TABLE tags(id, name, created_at, updated_at); CREATE TABLE half(email, x);
		CREATE TABLE wider(token, a, b); CREATE TABLE twin(p, q); CREATE TABLE new_unused(p, q)`, false)
	w.Commit("ALTER TABLE tokens RENAME TO keys; INSERT INTO tags(name) VALUES('last')", false)
	w.Commit("INSERT INTO tags(name) VALUES('end')", false)
	copies := make(chan Copy, 100)
	linesThrough(t, followAsync(t, f, since, Filter{CheckCopy: func(c Copy, _, _ []string) error { copies <- c; return nil }}), `"end"`)
	var got []string
	for len(copies) > 0 {
		got = append(got, fmt.Sprint(<-copies))
	}
	if slices.Sort(got); fmt.Sprint(got) != "[{backup users false } {keys tokens true } {new_unused unused false } {wider tokens false }]" {
		t.Errorf("got %v", got)
	}
}

// A new tenant's feed starts before its replica exists.
func TestFailureToStartIsLoggedOnlyIfItLasts(t *testing.T) {
	for grace, want := range map[time.Duration]bool{time.Hour: false, time.Nanosecond: true} {
		w := newFixture(t)
		w.Commit("CREATE TABLE t(v)", false)
		db, log := &failingDatabase{Database: w}, new(strings.Builder)
		db.broken.Store(true)
		f, stop := w.startFeedWith(Config{Dir: t.TempDir(), Database: db, stallGrace: grace,
			Logger: slog.New(slog.NewTextHandler(log, nil))})
		testenv.Eventually(t, "a failure", func() bool { return f.stall.Load() != nil })
		first := f.stall.Load()
		testenv.Eventually(t, "another failure", func() bool { return f.stall.Load() != first })
		stop()
		if strings.Contains(log.String(), "stalled") != want {
			t.Errorf("with a grace period of %v, the log is %q", grace, log)
		}
	}
}
