package livecopy

import (
	"bytes"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	_ "github.com/mattn/go-sqlite3"

	"github.com/lsnode/lsnode/archive/archivetest"
	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/ltxfile"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// world simulates an application's database and its archive. Commit number n writes n to every row of a table,
// so a reader that sees different values has seen a partial transaction.
type world struct {
	t        testing.TB
	st       store.Store
	path     string
	rng      *rand.Rand
	pageSize int
	cluster  string
	n        int             // number of commits made so far, including those that a simulated failover has discarded
	timeline []commit        // transaction i+1 is timeline[i]
	epoch    walstream.Epoch // current epoch; if 0, segments are archived in Litestream's layout instead of lsnode's
}

// commit holds one transaction and the contents of the database file after that transaction.
type commit struct {
	walstream.Txn
	file []byte
	n    int
}

func newWorld(t testing.TB, st store.Store) *world {
	w := newApplication(t, st)
	w.begin(1, 0)
	w.commit(1)
	w.snapshot()
	return w
}

// newApplication returns a simulated database that has no commits and has archived nothing yet.
func newApplication(t testing.TB, st store.Store) *world {
	seed := testenv.Seed(t)
	return &world{t: t, st: st, path: filepath.Join(t.TempDir(), "source.db"), rng: rand.New(rand.NewPCG(seed, 0)), pageSize: 4096, cluster: "test"}
}

// begin simulates the start of a new epoch. The branch argument is the TXID after which the epoch starts, and
// later transactions are discarded. If branch is 0, the epoch has no parent and nothing is discarded.
func (w *world) begin(epoch walstream.Epoch, branch int) {
	w.t.Helper()
	m := layout.Epoch{Version: layout.Version, Cluster: w.cluster, Database: "app", Epoch: epoch, Node: "n", Created: time.Now(), PageSize: uint32(w.pageSize)}
	if branch > 0 {
		at := w.timeline[branch-1].Post
		m.Parent, m.Branch, m.BranchChecksum, m.Start = w.epoch, at.TXID, at.Checksum, at
		testenv.Must(w.t, os.WriteFile(w.path, w.timeline[branch-1].file, 0o600))
	}
	b, err := m.Encode()
	testenv.Must(w.t, err)
	testenv.Must(w.t, w.st.Put(w.t.Context(), w.folder(epoch).Manifest(), store.Bytes(b), nil))
	if branch > 0 {
		w.timeline = w.timeline[:branch:branch]
	}
	w.epoch = epoch
}

func (w *world) folder(epoch walstream.Epoch) layout.Folder {
	if epoch == 0 {
		return layout.Folder{Directory: w.st.Directory()}
	}
	return layout.EpochFolder("app", epoch, w.st.Directory())
}

// commit commits count transactions without archiving them. Each transaction also runs the extra SQL
// statements, if any are given.
func (w *world) commit(count int, more ...string) {
	w.t.Helper()
	for range count {
		w.n++
		db, err := sql.Open("sqlite3", w.path+"?_sync=OFF")
		testenv.Must(w.t, err)
		db.SetMaxOpenConns(1)
		script := fmt.Sprintf("PRAGMA page_size=%d; PRAGMA journal_mode=WAL; CREATE TABLE IF NOT EXISTS t(k INTEGER PRIMARY KEY, n, pad); CREATE TABLE IF NOT EXISTS note(text);", w.pageSize)
		_, err = db.Exec(script)
		testenv.Must(w.t, err)
		_, err = db.Exec("BEGIN; INSERT INTO t(pad) SELECT randomblob(value) FROM (WITH c(value) AS (SELECT 1 UNION ALL SELECT value+97 FROM c LIMIT ?) SELECT value FROM c);"+
			"DELETE FROM t WHERE k % ? = 0; UPDATE t SET n=?;"+strings.Join(more, ";")+"; COMMIT", 1+w.rng.IntN(40), 2+w.rng.IntN(9), w.n)
		testenv.Must(w.t, errors.Join(err, db.Close())) // closing checkpoints the WAL into the file
		w.captureTxn()
	}
}

// captureTxn records the pages that have changed in the database file since the previous call as a new
// transaction.
func (w *world) captureTxn() {
	w.t.Helper()
	file, err := os.ReadFile(w.path)
	testenv.Must(w.t, err)
	c := commit{file: file, n: w.n}
	sum, before := walstream.ChecksumFlag, []byte(nil)
	if n := len(w.timeline); n > 0 {
		if c.Pre = w.timeline[n-1].Post; w.timeline[n-1].PageSize == uint32(w.pageSize) {
			before = w.timeline[n-1].file
		}
	}
	size := w.pageSize
	var changed []uint32
	for no := 1; no*size <= len(file); no++ {
		page := file[(no-1)*size : no*size]
		sum = sum.XOR(pagesum.Page(uint32(no), page))
		if no*size > len(before) || !bytes.Equal(page, before[(no-1)*size:no*size]) {
			changed = append(changed, uint32(no))
		}
	}
	c.Header = walstream.Header{
		Database: "app", Kind: walstream.KindPages, PageSize: uint32(size), PageCount: uint32(len(file) / size), Time: time.Now(), Pre: c.Pre,
		Post: walstream.Position{Epoch: w.epoch, TXID: walstream.TXID(len(w.timeline) + 1), Checksum: sum},
	}
	c.Pages = func(yield func(walstream.Page, error) bool) {
		for _, no := range changed {
			if !yield(walstream.Page{No: no, Data: file[int(no-1)*size : int(no)*size]}, nil) {
				return
			}
		}
	}
	w.timeline = append(w.timeline, c)
}

// archive uploads a range of transactions as one segment. The end of the range defaults to the newest
// transaction.
func (w *world) archive(level layout.Level, from int, to ...int) {
	w.t.Helper()
	last := append(to, len(w.timeline))[0]
	c := ltxfile.NewCollector(w.t.TempDir())
	defer c.Close()
	for i := from; i <= last; i++ {
		testenv.Must(w.t, c.Add(&w.timeline[i-1].Txn))
	}
	f, err := c.Build(w.t.Context(), ltxfile.Header{Min: walstream.TXID(from), Max: walstream.TXID(last), Time: w.timeline[last-1].Time}, nil)
	testenv.Must(w.t, err)
	w.put(level, f)
}

// step commits one transaction and archives it.
func (w *world) step() {
	w.t.Helper()
	w.commit(1)
	w.archive(layout.LevelRaw, len(w.timeline))
}

// snapshot archives a snapshot of the database at its newest commit.
func (w *world) snapshot() {
	w.t.Helper()
	c := w.timeline[len(w.timeline)-1]
	h := ltxfile.Header{PageSize: c.PageSize, Commit: c.PageCount, Min: 1, Max: c.Post.TXID, Time: c.Time}
	f, err := archivetest.Snapshot(w.t.Context(), w.t.TempDir(), h, func(no uint32, dst []byte) error {
		copy(dst, c.file[int(no-1)*len(dst):])
		return nil
	})
	testenv.Must(w.t, err)
	w.put(layout.LevelSnapshot, f)
}

func (w *world) put(level layout.Level, f *ltxfile.File) {
	w.t.Helper()
	defer f.Close()
	last := w.timeline[f.Header.Max-1]
	c := layout.Contents{Epoch: last.Post.Epoch, Post: last.Post.Checksum, Time: last.Time, Sum: f.Sum}
	if f.Header.Min > 1 {
		c.Pre = w.timeline[f.Header.Min-1].Pre.Checksum
	}
	key := w.folder(w.epoch).Key(layout.Segment{Level: level, Min: f.Header.Min, Max: f.Header.Max})
	meta := c.Meta()
	if w.epoch == 0 {
		meta = store.Meta{store.MetaTime: meta[store.MetaTime]}
	}
	testenv.Must(w.t, w.st.Put(w.t.Context(), key, f, meta))
}

// remove deletes a segment from the archive, to simulate expiry or accidental loss.
func (w *world) remove(epoch walstream.Epoch, level layout.Level, from, to int) {
	w.t.Helper()
	testenv.Must(w.t, w.st.Delete(w.t.Context(), w.folder(epoch).Key(layout.Segment{Level: level, Min: walstream.TXID(from), Max: walstream.TXID(to)})))
}

// places returns a list of archive destinations that contains only the test's store.
func (w *world) places() []Destination { return []Destination{placeOf(w.st)} }

func placeOf(st store.Store) Destination {
	return Destination{URL: st.URL(), Open: func(context.Context) (*restore.Source, error) { return restore.NewSource(st, "app"), nil }}
}

// following wraps a Follower that a test runs in a background goroutine.
type following struct {
	*Follower
	t    testing.TB
	path string
	end  func() error // stops the follower cleanly
}

// testTimeout is how long a follower in these tests waits for an unresponsive archive destination. It replaces
// the longer default timeouts.
const testTimeout = 500 * time.Millisecond

// follow starts a follower with its replica at path.
func follow(t testing.TB, path string, places ...Destination) *following {
	t.Helper()
	f := New(Config{Path: path, Destinations: places, Interval: time.Millisecond, Logger: slog.New(slog.NewTextHandler(t.Output(), nil))})
	f.timeout = testTimeout
	ctx, cancel := context.WithCancel(context.Background())
	done, once := make(chan error, 1), false
	go func() { done <- f.Run(ctx) }()
	x := &following{Follower: f, t: t, path: path, end: func() error {
		if once {
			return nil
		}
		once = true
		cancel()
		return <-done
	}}
	t.Cleanup(func() { testenv.Must(t, x.end()) })
	return x
}

// waitForNewest waits until the replica has the newest commit of the simulated database w. It then checks that
// a new connection to the replica sees that commit.
func (f *following) waitForNewest(w *world) {
	f.t.Helper()
	newest := w.timeline[len(w.timeline)-1]
	late := time.After(30 * time.Second)
	for {
		changed, s := f.Changed(), f.Status()
		if s.Position == newest.Post {
			break
		}
		select {
		case <-changed:
		case <-late:
			f.t.Fatalf("the copy is at %s, not %s: %+v", s.Position, newest.Post, s)
		}
	}
	if n := visibleCommit(f.t, f.path); n != newest.n {
		f.t.Fatalf("readers see commit %d, not %d", n, newest.n)
	}
}

// equals checks that the replica's file at path is identical to the source database after its newest commit. It
// ignores the read-only flag in the database header. The follower must be stopped first.
func (w *world) equals(path string) {
	w.t.Helper()
	got, err := os.ReadFile(path)
	testenv.Must(w.t, err)
	testenv.Must(w.t, sqlitefile.WriteMark(inMemory(got), sqlitefile.MarkWAL))
	if want := w.timeline[len(w.timeline)-1].file; !bytes.Equal(got, want) {
		w.t.Fatalf("the copy has %d bytes, the database %d, and they differ", len(got), len(want))
	}
}

type inMemory []byte

func (b inMemory) WriteAt(p []byte, off int64) (int, error) { return copy(b[off:], p), nil }

// read returns the number of the test commit that db sees. It returns an error if db sees a partial transaction
// or fails the integrity check.
func read(db *sql.DB) (n int, err error) {
	var low, high int
	var check string
	tx, err := db.Begin()
	if err != nil {
		return 0, err
	}
	defer tx.Rollback()
	err = errors.Join(tx.QueryRow("SELECT min(n), max(n) FROM t").Scan(&low, &high), tx.QueryRow("PRAGMA integrity_check").Scan(&check))
	if err == nil && (low != high || check != "ok") {
		err = fmt.Errorf("a torn state: commits %d to %d, %s", low, high, check)
	}
	return high, err
}

// visibleCommit returns the number of the test commit that a new connection to the database at path sees.
func visibleCommit(t testing.TB, path string) int {
	t.Helper()
	db := reader(t, path)
	defer db.Close()
	n, err := read(db)
	testenv.Must(t, err)
	return n
}

func reader(t testing.TB, path string) *sql.DB {
	t.Helper()
	db, err := sql.Open("sqlite3", "file:"+path+"?_busy_timeout=5000")
	testenv.Must(t, err)
	db.SetMaxOpenConns(1)
	return db
}
