package archiver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/sealed"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/txlog"
)

const (
	testPageSize = 512
	testDB       = "app"
)

// world simulates a single-node cluster with one database in virtual time. It has a real log on disk, and
// an in-memory database and store. It records the database's content after each transaction.
type world struct {
	t     *testing.T
	rnd   *rand.Rand
	dir   string
	store *store.Memory
	wal   walstream.WALPosition // of the next commits
	dated bool                  // whether the next commits are dated
	// sealKeys are the encryption keys for restores and for archivers that are started from now on. If nil,
	// encryption is off.
	sealKeys  *sealed.Keys
	termStore store.Store                   // the store that the current archiver uses, with encryption and clock skew applied
	skew      time.Duration                 // How far the store's clock lags behind the host's. It takes effect at the next newTerm call.
	wrap      func(store.Store) store.Store // if set, wraps the store of the archivers that are started from now on
	hold      walstream.Epoch               // Config.Hold of those archivers
	registry  Registry                      // Config.Registry of those archivers
	meta      store.Meta                    // the result of their Config.Meta
	name      string                        // Config.Name of the next term
	tellDelay time.Duration                 // how long a progress report takes; set it before the first term
	log       *txlog.Log
	epoch     walstream.Epoch

	content  sync.Mutex        // guards the database content against concurrent calls of commit and Open
	pages    map[uint32][]byte // current database content, by page number
	count    uint32
	pageSize uint32
	pos      walstream.Position
	history  map[walstream.TXID]map[uint32][]byte // database content after each transaction, by page number
	times    map[walstream.TXID]time.Time

	mu          sync.Mutex
	report      Report
	reportCount int
	requests    map[store.Kind]int
	events      map[EventKind]int
	committed   walstream.Position // position durable on a quorum; zero means the end of the log
	opens       int                // how often the database was opened for reading
	reportsFail bool               // if true, the simulated cluster rejects the archiver's progress reports
	// Every planned deletion of archive objects that the archiver has reported to the simulated cluster.
	decided  []Range
	clockErr error // returned by the archiver's clock check (Config.Agree); non-nil suspends deletions

	streams                  bool         // archivers that are started from now on stage no snapshot or merged segment
	weights                  weights      // if not zero, replaces the defaults in those archivers
	rotten                   bool         // ReadCurrent returns a damaged page
	downloaded               atomic.Int64 // bytes
	reading                  atomic.Int32 // number of open sources
	checkpointWaits, closing atomic.Bool  // reported to the holder of a source

	unaccepted []walstream.Epoch // the result of Config.Unaccepted; set it between terms

	renewal  walstream.Header // returned by SchemaRenewal
	archiver *Archiver
	end      func()
}

// inWorld runs a test in virtual time and logs its random seed.
func inWorld(t *testing.T, test func(w *world)) {
	seed := testenv.Seed(t)
	dir := virtualtest.TempDir(t)
	synctest.Test(t, func(t *testing.T) {
		w := &world{
			t: t, rnd: rand.New(rand.NewPCG(seed, 1)), dir: dir, requests: map[store.Kind]int{}, events: map[EventKind]int{},
			pages: map[uint32][]byte{}, history: map[walstream.TXID]map[uint32][]byte{}, times: map[walstream.TXID]time.Time{},
		}
		w.store = store.NewMemory(func(r store.Request) {
			w.mu.Lock()
			defer w.mu.Unlock()
			w.requests[r.Kind]++
			w.downloaded.Add(r.Received)
		})
		var err error
		if w.log, err = txlog.Open(filepath.Join(dir, "log"), txlog.Options{SegmentSize: 64 << 10}); err != nil {
			t.Fatal(err)
		}
		defer func() {
			w.stop()
			if err := w.log.Close(); err != nil {
				t.Error(err)
			}
			if left, _ := os.ReadDir(filepath.Join(dir, "spool")); len(left) > 0 {
				t.Errorf("%d spools are left", len(left))
			}
		}()
		if err := os.Mkdir(filepath.Join(dir, "spool"), 0o755); err != nil {
			t.Fatal(err)
		}
		w.adopt()
		test(w)
	})
}

// adopt creates a database of four pages and records it as the first entry of the log.
func (w *world) adopt() {
	w.epoch = 1
	w.count, w.pageSize = 4, testPageSize
	for no := range w.count {
		w.set(no + 1)
	}
	w.pos = walstream.Position{Epoch: 1, TXID: 1, Checksum: w.sum()}
	h := walstream.Header{Database: testDB, Kind: walstream.KindBase, PageSize: w.pageSize, PageCount: w.count, Time: now(), Post: w.pos}
	if err := w.log.Base(&h); err != nil {
		w.t.Fatal(err)
	}
	w.remember()
}

func now() time.Time { return time.Now().UTC().Truncate(time.Millisecond) }

func (w *world) set(no uint32) {
	b := make([]byte, w.pageSize)
	for i := range b {
		b[i] = byte(w.rnd.IntN(4))
	}
	w.pages[no] = b
}

func (w *world) sum() walstream.Checksum {
	sum := walstream.ChecksumFlag
	for no, b := range w.pages {
		sum = sum.XOR(pagesum.Page(no, b))
	}
	return sum
}

func (w *world) remember() {
	w.history[w.pos.TXID], w.times[w.pos.TXID] = maps.Clone(w.pages), now()
}

// commit logs a transaction that changes a few pages and sometimes resizes the database.
func (w *world) commit() {
	w.t.Helper()
	w.content.Lock()
	defer w.content.Unlock()
	changed := map[uint32]bool{1: true}
	for range w.rnd.IntN(3) {
		changed[1+w.rnd.Uint32N(w.count)] = true
	}
	switch w.rnd.IntN(5) {
	case 0:
		grown := w.count + 1 + w.rnd.Uint32N(5)
		for no := w.count + 1; no <= grown; no++ {
			changed[no] = true
		}
		w.count = grown
	case 1:
		w.count -= w.rnd.Uint32N(w.count)
		maps.DeleteFunc(w.pages, func(no uint32, _ []byte) bool { return no > w.count })
		maps.DeleteFunc(changed, func(no uint32, _ bool) bool { return no > w.count })
	}
	for no := range changed {
		w.set(no)
	}
	pre := w.pos
	w.pos = walstream.Position{Epoch: w.epoch, TXID: pre.TXID + 1, Checksum: w.sum()}
	pages := maps.Clone(w.pages)
	w.append(&walstream.Txn{
		Header: walstream.Header{Database: testDB, Kind: walstream.KindPages, PageSize: w.pageSize, PageCount: w.count, Time: now(), Pre: pre, Post: w.pos,
			WAL: w.wal, Dated: w.dated},
		Pages: func(yield func(walstream.Page, error) bool) {
			for _, no := range slices.Sorted(maps.Keys(changed)) {
				if !yield(walstream.Page{No: no, Data: pages[no]}, nil) {
					return
				}
			}
		},
	})
	w.remember()
}

func (w *world) append(t *walstream.Txn) {
	w.t.Helper()
	if err := w.log.Append(t, nil); err != nil {
		w.t.Fatal(err)
	}
	if w.archiver != nil {
		w.archiver.Database(testDB).Touch(100)
	}
}

// run repeatedly commits a transaction and sleeps for the given interval, until the duration d has passed.
func (w *world) run(d time.Duration, every time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(every) {
		w.commit()
	}
}

// testPolicy returns the default policy.
func testPolicy() Policy { return Policy{}.WithDefaults() }

// newTerm stops the current archiver, if any, and starts a new one in the next epoch, as after a restart or a
// failover.
func (w *world) newTerm(p Policy) {
	w.t.Helper()
	w.stop()
	w.epoch++
	pre := w.pos
	w.pos.Epoch = w.epoch
	w.append(&walstream.Txn{
		Header: walstream.Header{Database: testDB, Kind: walstream.KindEpoch, PageSize: w.pageSize, PageCount: w.count, Time: now(), Pre: pre, Post: w.pos},
		Pages:  walstream.NoPages,
	})
	w.start(p)
}

// start starts an archiver for the current epoch.
func (w *world) start(p Policy) {
	start, meta := w.pos, w.meta
	if w.termStore = w.open(w.sealKeys); w.skew != 0 {
		w.termStore = skewedStore{w.termStore, w.skew}
	}
	if w.wrap != nil {
		w.termStore = w.wrap(w.termStore)
	}
	a := New(Config{
		Hold: w.hold, Registry: w.registry, SchemaRenewal: w.SchemaRenewal, OpenWatched: w.OpenWatched, ReadCurrent: w.ReadCurrent,
		Log: w.log, Node: w, Cluster: "c", Self: "n1", Epoch: w.epoch, Start: func(string) walstream.Position { return start },
		Dir: filepath.Join(w.dir, "spool"), Encrypted: w.sealKeys != nil, Policy: p, Logger: slog.New(slog.DiscardHandler),
		Name: w.name, Meta: func(string) store.Meta { return meta },
		Unaccepted: func(string, []walstream.Epoch) []walstream.Epoch { return w.unaccepted },
		Agree: func(string, time.Time) error {
			w.mu.Lock()
			defer w.mu.Unlock()
			return w.clockErr
		},
		Observe: func(e Event) {
			w.mu.Lock()
			defer w.mu.Unlock()
			w.events[e.Kind]++
		},
	})
	if w.streams {
		a.maxStaged = 0
	}
	a.weights = cmp.Or(w.weights, a.weights)
	if !w.log.Last(testDB).IsZero() {
		a.Database(testDB)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- a.Run(ctx) }()
	w.archiver = a
	w.end = func() {
		cancel()
		if err := <-done; err != nil {
			w.t.Error(err)
		}
	}
}

// stop stops the current archiver, if there is one, and waits for it.
func (w *world) stop() {
	if w.end != nil {
		w.end()
		w.end, w.archiver = nil, nil
	}
}

// Store implements [Node].
func (w *world) Store(context.Context) (store.Store, error) {
	return w.termStore, nil
}

// open returns the world's store, wrapped to encrypt and decrypt with the given keys. With nil keys, nothing
// is encrypted and encrypted objects cannot be read.
func (w *world) open(keys *sealed.Keys) store.Store {
	if keys == nil {
		return sealed.Guard(w.store)
	}
	return sealed.New(w.store, keys)
}

// Majority implements [Node].
func (w *world) Majority(ctx context.Context, db string) (walstream.Position, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.committed.IsZero() {
		return w.committed, nil
	}
	return w.log.Last(db), nil
}

// setCommitted sets the position that is durable on a quorum. The zero position means the end of the log.
func (w *world) setCommitted(pos walstream.Position) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.committed = pos
}

// allowReports sets whether the simulated cluster accepts the archiver's progress reports.
func (w *world) allowReports(can bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.reportsFail = !can
}

// setClockErr sets the result of the archiver's check that the clocks are correct. While the error is non-nil,
// the archiver deletes no expired objects.
func (w *world) setClockErr(why error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.clockErr = why
}

// opened returns how often the database was opened for reading.
func (w *world) opened() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.opens
}

// Open implements [Node].
func (w *world) Open(context.Context, string) (*Source, error) {
	w.mu.Lock()
	w.opens++
	w.mu.Unlock()
	w.content.Lock()
	defer w.content.Unlock()
	pages := maps.Clone(w.history[w.pos.TXID]) // commitPages changes that map in place
	return &Source{
		Position: w.pos, Time: w.times[w.pos.TXID], PageSize: w.pageSize, PageCount: w.count,
		Read: func(no uint32, dst []byte) error {
			copy(dst, pages[no])
			return nil
		},
		Close: func() error { return nil },
	}, nil
}

// SchemaRenewal is the world's [Config.SchemaRenewal].
func (w *world) SchemaRenewal(string) walstream.Header { return w.renewal }

// Report implements [Node].
func (w *world) Report(string) Report {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.report
}

// Tell implements [Node].
func (w *world) Tell(_ context.Context, _ string, r Report) error {
	time.Sleep(w.tellDelay)
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.reportsFail {
		return errTest
	}
	b, err := r.Encode()
	if err != nil {
		return err
	}
	w.reportCount++
	w.report, err = ParseReport(b)
	w.decided = append(w.decided, w.report.Deletes...)
	return err
}

func (w *world) eventCount(k EventKind) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.events[k]
}

// requestCount returns the number of store requests of the given kinds so far.
func (w *world) requestCount(kinds ...store.Kind) (n int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, k := range kinds {
		n += w.requests[k]
	}
	return n
}

// memFile is a database file in memory.
type memFile struct {
	mu      sync.Mutex
	content []byte
}

// WriteAt implements [io.WriterAt].
func (f *memFile) WriteAt(b []byte, off int64) (int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if need := int(off) + len(b); need > len(f.content) {
		f.content = append(f.content, make([]byte, need-len(f.content))...)
	}
	return copy(f.content[off:], b), nil
}

// restored restores the database to the target t and returns the TXID that the restore reached. It returns an
// error if the restored content differs from the content recorded at that transaction.
func (w *world) restored(t restore.Target) (walstream.TXID, error) {
	return w.restoredWith(w.sealKeys, t)
}

// restoredWith is like restored but decrypts with the given keys.
func (w *world) restoredWith(keys *sealed.Keys, t restore.Target) (walstream.TXID, error) {
	ctx, st := context.Background(), w.open(keys)
	plan, err := restore.NewSource(st, testDB).Plan(ctx, t)
	if err != nil {
		return 0, err
	}
	var file memFile
	if _, err := restore.Write(ctx, st, plan, &file, restore.Options{}); err != nil {
		return 0, err
	}
	f := file.content
	want := w.history[plan.TXID]
	size := len(want[1])
	if len(f) != len(want)*size {
		return 0, fmt.Errorf("transaction %d: %d bytes, want %d pages", plan.TXID, len(f), len(want))
	}
	for no, b := range want {
		if string(f[int(no-1)*size:int(no)*size]) != string(b) {
			return 0, fmt.Errorf("transaction %d: page %d differs", plan.TXID, no)
		}
	}
	return plan.TXID, nil
}

// wantRestored checks that a restore to the target t reaches the wanted transaction, with the correct content.
func (w *world) wantRestored(t restore.Target, want walstream.TXID) {
	w.t.Helper()
	got, err := w.restored(t)
	if err != nil || got != want {
		w.t.Errorf("restored to %+v: transaction %d, error %v; want %d\n%s", t, got, err, want, w.keys())
	}
}

func (w *world) keys() (s string) {
	for _, k := range w.store.Keys() {
		s += k + "\n"
	}
	return s
}

var errTest = errors.New("test fault")
