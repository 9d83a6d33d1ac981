package voterlog

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/cluster/archivevoter"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pull"
	"github.com/lsnode/lsnode/walstream/txlog"
)

// fixture holds a primary's log, an object store, and a Builder that copies commits from the log to the store.
type fixture struct {
	t        *testing.T
	log      *txlog.Log
	store    *store.Memory
	key      []byte
	random   *rand.Rand
	archived walstream.Position
	builder  *Builder
	held     archivevoter.Held
}

func newFixture(t *testing.T) *fixture {
	t.Helper()
	log, err := txlog.Open(t.TempDir(), txlog.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = log.Close() })
	seed := testenv.Seed(t)
	b := &fixture{t: t, log: log, store: store.NewMemory(nil), key: archivevoter.NewKey(), random: rand.New(rand.NewPCG(seed, 0))}
	b.commit(1)
	b.archived = log.Last("app")
	b.builder = b.newBuilder()
	return b
}

var errClosed = errors.New("closed")

func (b *fixture) newBuilder() *Builder {
	return NewBuilder(Config{
		Log: b.log, ID: "voter-x", Key: b.key,
		Put:      func(ctx context.Context, key string, body store.Body) error { return b.store.Put(ctx, key, body, nil) },
		From:     func(string) walstream.Position { return b.archived },
		Archived: func(string) walstream.Position { return b.archived },
		Snapshot: func(context.Context, string) (*walstream.Txn, func() error, error) { return nil, nil, errClosed },
		Publish: func(ctx context.Context, key string, reader []byte) error {
			return b.store.Put(ctx, key, store.Bytes(reader), nil)
		},
	})
}

// commit logs a transaction with the given number of random pages.
func (b *fixture) commit(pages int) {
	b.t.Helper()
	pre := b.log.Last("app")
	page := make([]byte, 4096)
	h := walstream.Header{
		Database: "app", Kind: walstream.KindPages, PageSize: 4096, PageCount: uint32(pages) + 1, Time: time.Now(), Pre: pre,
		Post: walstream.Position{Epoch: max(pre.Epoch, 1), TXID: pre.TXID + 1, Checksum: walstream.ChecksumFlag | walstream.Checksum(b.random.Uint64())},
	}
	txn := &walstream.Txn{Header: h, Pages: func(yield func(walstream.Page, error) bool) {
		for no := range pages {
			for i := range page {
				page[i] = byte(b.random.Uint32())
			}
			if !yield(walstream.Page{No: uint32(no) + 2, Data: page}, nil) {
				return
			}
		}
	}}
	if err := b.log.Append(txn, nil); err != nil {
		b.t.Fatal(err)
	}
	if err := b.log.Sync(b.t.Context()); err != nil {
		b.t.Fatal(err)
	}
}

// hold simulates a primary that saves its new commits to an object store to reach a quorum. It updates b.held,
// the list of saved commits.
func (b *fixture) hold() {
	b.t.Helper()
	if err := b.builder.Prepare(b.t.Context(), b.t.Context(), "app", b.held["app"]); err != nil {
		b.t.Fatal(err)
	}
	b.held = b.builder.Held(b.held)
	if last := b.log.Last("app"); !Covers(b.held, map[string]walstream.Position{"app": last}) {
		b.t.Fatalf("it holds up to %s, the log has %s", b.held["app"].End(), last)
	}
}

func (b *fixture) source() *Source {
	return &Source{
		Database: "app", Tail: b.held["app"], Key: b.key,
		Get: func(ctx context.Context, key string) (io.ReadCloser, store.Object, error) {
			return b.store.Get(ctx, key, 0, -1)
		},
	}
}

// records returns the concatenated log records after a position.
func records(log pull.Log, after walstream.Position) (all []byte, err error) {
	for r, err := range log.Records("app", after) {
		if err != nil {
			return nil, err
		}
		all = append(all, r...)
	}
	return all, nil
}

// checkRecords reads the log records that follow the given position, both from the object store and from the
// primary's log. It fails the test if they differ.
func (b *fixture) checkRecords(after walstream.Position) {
	b.t.Helper()
	want, err := records(b.log, after)
	if err != nil {
		b.t.Fatal(err)
	}
	got, err := records(&tailLog{ctx: b.t.Context(), s: b.source()}, after)
	if err != nil || !bytes.Equal(got, want) {
		b.t.Errorf("after %s: %d bytes, %v; the log has %d", after, len(got), err, len(want))
	}
}

// The test writes commits from the primary's log to the object store and reads them back. The records must be
// identical, for small and large transactions and from every starting position.
func TestHoldsLog(t *testing.T) {
	testenv.Extended(t, "is slow")
	b := newFixture(t)
	at := []walstream.Position{b.archived}
	// These page counts produce three kinds of commit: small enough to embed in the archive voter's record,
	// stored as one separate object, and split across several objects.
	for _, pages := range []int{1, 2, 30, 1, 2500, 1, 1} {
		b.commit(pages)
		at = append(at, b.log.Last("app"))
		if b.random.IntN(2) == 0 {
			b.hold()
		}
	}
	b.hold()
	for _, after := range at {
		b.checkRecords(after)
	}
	inline := 0
	for _, p := range b.held["app"].Parts {
		inline += len(p.Data)
	}
	if inline > maxTotalInline || len(b.store.Keys()) < 3 {
		t.Errorf("%d bytes in the record, %d objects", inline, len(b.store.Keys()))
	}
	r := &tailLog{ctx: t.Context(), s: b.source()}
	other := at[2]
	other.Checksum++
	if _, err := records(r, other); !errors.Is(err, txlog.ErrNotOnTimeline) {
		t.Errorf("after another content: %v", err)
	}
	if _, err := records(&tailLog{ctx: t.Context(), s: &Source{Database: "app", Tail: archivevoter.Tail{Archived: at[1]}}}, at[0]); !errors.Is(err, txlog.ErrTruncated) {
		t.Errorf("before what it holds: %v", err)
	}
}

// A primary uploads commits to the archive voter to reach a quorum. A change of primary must not lose any of
// those commits. Later, when too many have accumulated, the new primary must drop old commits that are already
// archived.
func TestTailNeverShrinks(t *testing.T) {
	b := newFixture(t)
	for range 3 {
		b.commit(1)
	}
	b.hold()
	before := b.held["app"].End()
	b.builder = b.newBuilder() // simulate the next term
	if got := b.builder.Held(b.held); got["app"].End() != before {
		t.Errorf("without a word of the new term it holds up to %s, want %s", got["app"].End(), before)
	}
	first := b.archived
	for range maxRetainedParts + 10 {
		b.commit(1)
		b.archived = b.log.Last("app")
		b.hold()
	}
	if parts := len(b.held["app"].Parts); parts > maxRetainedParts+2 || b.held["app"].Archived == first {
		t.Errorf("%d parts after %s", parts, b.held["app"].Archived)
	}
	b.checkRecords(b.archived)
}

// If the database cannot be read or an upload fails, Builder.Prepare must return the error. Builder.Held must
// not then report any commits as saved in the object store.
func TestCannotHold(t *testing.T) {
	b := newFixture(t)
	b.commit(1)
	archived := b.archived
	b.archived = walstream.Position{}
	if err := b.builder.Prepare(t.Context(), t.Context(), "app", archivevoter.Tail{}); !errors.Is(err, errClosed) {
		t.Errorf("without an archive, and of a database that is closed: %v", err)
	}
	b.archived = archived
	b.commit(100)
	full := errors.New("no room")
	b.store.Inject(store.Fault{Kind: store.KindPut, Times: 1, Err: full})
	if err := b.builder.Prepare(t.Context(), t.Context(), "app", archivevoter.Tail{}); !errors.Is(err, full) {
		t.Errorf("in a full store: %v", err)
	}
	if held := b.builder.Held(nil); len(held) != 0 {
		t.Errorf("it holds %v", held)
	}
	b.hold()
	b.checkRecords(archived)
}

// Garbage collection must select the objects that an aborted upload left behind. It must spare the objects of a
// successful upload, and of an upload in progress.
func TestUnneeded(t *testing.T) {
	b := newFixture(t)
	b.commit(100)
	b.hold()
	first := b.store.Keys()
	if got := b.builder.Unneeded(first, b.held); len(got) > 0 {
		t.Errorf("%q is not needed", got)
	}

	b.commit(2500) // large enough to be split into three parts
	last := make(chan struct{}, 1)
	b.store.Inject(store.Fault{Kind: store.KindPut, Skip: 4, Delay: time.Hour})
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		defer close(last)
		if err := b.builder.Prepare(ctx, ctx, "app", b.held["app"]); !errors.Is(err, context.Canceled) {
			t.Errorf("prepare: %v", err)
		}
	}()
	for len(b.store.Keys()) < len(first)+4 {
		time.Sleep(time.Millisecond)
	}
	all := b.store.Keys()
	if got := b.builder.Unneeded(all, b.held); len(got) > 0 {
		t.Errorf("%q is on its way, and not needed", got)
	}
	cancel()
	<-last
	if got := b.builder.Unneeded(all, b.held); len(got) != 4 {
		t.Errorf("%q of what was sent in vain is not needed, want 4 objects", got)
	}
}
