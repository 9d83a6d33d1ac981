package archiver

import (
	"encoding/binary"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pagesum"
)

const day = 24 * time.Hour

// defaultSchedule returns the policy of a node without any setting.
func defaultSchedule() Policy {
	p := testPolicy()
	p.Snapshot = 0
	return p
}

// commitPages logs a transaction that sets the given pages and resizes the database. Its time does not depend on the
// database's size, because it remembers no earlier content.
func (w *world) commitPages(count uint32, pages map[uint32][]byte) {
	w.content.Lock()
	defer w.content.Unlock()
	pre, sum := w.pos, w.pos.Checksum
	for ; w.count > count; w.count-- {
		sum = sum.XOR(pagesum.Page(w.count, w.pages[w.count]))
		delete(w.pages, w.count)
	}
	for no, page := range pages {
		if old := w.pages[no]; old != nil {
			sum = sum.XOR(pagesum.Page(no, old))
		}
		w.pages[no], sum = page, sum.XOR(pagesum.Page(no, page))
	}
	w.count, w.pos = count, walstream.Position{Epoch: w.epoch, TXID: pre.TXID + 1, Checksum: sum}
	w.history, w.times[w.pos.TXID] = map[walstream.TXID]map[uint32][]byte{w.pos.TXID: w.pages}, now()
	w.append(&walstream.Txn{
		Header: walstream.Header{Database: testDB, Kind: walstream.KindPages, PageSize: w.pageSize, PageCount: count, Time: now(), Pre: pre, Post: w.pos},
		Pages: func(yield func(walstream.Page, error) bool) {
			for _, no := range slices.Sorted(maps.Keys(pages)) {
				if !yield(walstream.Page{No: no, Data: pages[no]}, nil) {
					return
				}
			}
		},
	})
}

// randomPage returns a page that cannot be compressed.
func (w *world) randomPage() (page []byte) {
	for len(page) < testPageSize {
		page = binary.LittleEndian.AppendUint64(page, w.rnd.Uint64())
	}
	return page
}

// randomize commits new content for the pages from first to last, and extends the database to them.
func (w *world) randomize(first, last uint32) {
	pages := map[uint32][]byte{}
	for no := first; no <= last; no++ {
		pages[no] = w.randomPage()
	}
	w.commitPages(max(w.count, last), pages)
}

func TestChainOutweighsSnapshot(t *testing.T) {
	t.Parallel()
	const mib = 1 << 20
	first, second := new(restore.Folder), new(restore.Folder)
	step := func(f *restore.Folder, size int64) restore.Step {
		return restore.Step{Folder: f, Object: restore.Object{Size: size}}
	}
	for _, c := range []struct {
		name     string
		segments []restore.Step
		want     bool
	}{
		{"one segment below half", []restore.Step{step(first, 199*mib-1)}, false},
		{"one segment of half", []restore.Step{step(first, 199*mib)}, true},
		{"199 empty segments", slices.Repeat([]restore.Step{step(first, 0)}, 199), false},
		{"200 empty segments", slices.Repeat([]restore.Step{step(first, 0)}, 200), true},
		{"71 segments in the next epoch", slices.Repeat([]restore.Step{step(second, 0)}, 71), false},
		{"72 segments in the next epoch", slices.Repeat([]restore.Step{step(second, 0)}, 72), true},
	} {
		if got := defaultWeights.outweighs(append([]restore.Step{step(first, 400*mib)}, c.segments...)); got != c.want {
			t.Errorf("%s after 400 MiB: outweighs() = %t, want %t", c.name, got, c.want)
		}
	}
}

// The snapshot has 200 pages. An object weighs about one page, and an epoch 60.
func TestSecondSnapshotFollowsTheChanges(t *testing.T) {
	t.Parallel()
	oneRow := func(w *world, _ Policy) { w.randomize(2, 2) }
	restarts := func(n int, volume bool) func(*world, Policy) {
		return func(w *world, p Policy) {
			for range n {
				if w.stop(); !volume {
					w.report = Report{}
				}
				w.newTerm(p)
				w.randomize(2, 2)
				time.Sleep(time.Minute)
			}
		}
	}
	for _, c := range []struct {
		name                string
		interval, retention time.Duration
		change              func(*world, Policy)
		want                time.Duration
	}{
		{"one row", 0, 10 * day, oneRow, 5 * day},
		{"one row, long retention", 0, 36500 * day, oneRow, 30 * day},
		{"one row, short retention", 0, time.Hour, oneRow, day},
		{"one row, explicit day", day, 10 * day, oneRow, day},
		{"half the pages", 0, 10 * day, func(w *world, _ Policy) { w.randomize(1, 105) }, day},
		{"half the pages, explicit interval", 3 * day, 10 * day, func(w *world, _ Policy) { w.randomize(1, 105) }, 3 * day},
		{"half the pages, on the third day", 0, 10 * day, func(w *world, _ Policy) {
			w.randomize(1, 55)
			time.Sleep(2 * day)
			w.randomize(56, 110)
		}, 2*day + time.Minute},
		{"one restart", 0, 10 * day, restarts(1, true), 5 * day},
		{"one restart without a volume", 0, 10 * day, restarts(1, false), 5 * day},
		{"two restarts", 0, 10 * day, restarts(2, true), day},
		{"idle after a restart", 0, 10 * day, func(w *world, p Policy) {
			w.randomize(2, 2)
			time.Sleep(2 * day)
			w.newTerm(p)
		}, 5 * day},
		{"shrunk to half", 0, 10 * day, func(w *world, _ Policy) { w.commitPages(100, map[uint32][]byte{1: w.randomPage()}) }, day},
		{"shrunk less", 0, 10 * day, func(w *world, _ Policy) { w.commitPages(101, map[uint32][]byte{1: w.randomPage()}) }, 5 * day},
		{"snapshot in cold storage", 0, 10 * day, func(w *world, _ Policy) {
			w.store.Inject(store.Fault{Kind: store.KindGet, Key: w.archiver.Newest(), Err: store.ErrOffline})
			w.randomize(2, 2)
		}, day},
	} {
		t.Run(c.name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				p := testPolicy()
				p.Snapshot, p.Retention, p.Test = c.interval, c.retention, -1
				w.weights = weights{object: testPageSize, epoch: 60 * testPageSize}
				w.randomize(1, 200)
				w.newTerm(p)
				due := time.Now().Add(c.want)
				time.Sleep(time.Minute)
				c.change(w, p)
				time.Sleep(time.Until(due) - time.Second)
				before := w.eventCount(KindSnapshot)
				time.Sleep(time.Minute)
				if after := w.eventCount(KindSnapshot); before != 1 || after != 2 {
					w.t.Errorf("%d snapshots just before %s and %d just after, want 1 and 2", before, c.want, after)
				}
				w.wantRestored(restore.Target{}, w.pos.TXID)
			})
		})
	}
}

// A term starts with the default retention, and learns the recorded one a moment later.
func TestRestartWaitsForTheRecordedRetention(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		recorded := defaultSchedule()
		recorded.Retention = 365 * day
		w.weights = weights{object: 1, epoch: 1}
		w.randomize(1, 200)
		w.newTerm(recorded)
		time.Sleep(20 * day)
		w.newTerm(defaultSchedule())
		w.randomize(2, 2)
		time.Sleep(1500 * time.Millisecond)
		if err := w.archiver.SetPolicy(recorded); err != nil {
			w.t.Fatal(err)
		}
		time.Sleep(day)
		w.wantIntact(1)
	})
}
