package archiver

import (
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/internal/sys/notify"
	"github.com/lsnode/lsnode/walstream"
)

// registry simulates the cluster's registration of the test database.
type registry struct {
	mu      sync.Mutex
	now     Registration
	changed notify.Notifier
}

func (r *registry) Names() ([]string, <-chan struct{}) { return []string{testDB}, r.changed.Next() }
func (r *registry) Valid() bool                        { return true }

func (r *registry) Registration(string) Registration {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.now
}

func (r *registry) set(kind layout.MarkKind, deleted walstream.Position) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.now = Registration{Kind: kind, Deleted: deleted}
	r.changed.Notify()
}

// tenant is a world whose database can be deleted and created again.
type tenant struct {
	*world
	registry *registry
	end      walstream.Position // of the last deleted incarnation
}

// tenantPolicy retains one day, and expires small segments after minutes.
func tenantPolicy() Policy {
	return Policy{Retention: 24 * time.Hour, Detail: []time.Duration{10 * time.Minute, time.Hour}}.WithDefaults()
}

// inTenant runs a test with a database that has been archived in two epochs.
func inTenant(t *testing.T, test func(w *tenant)) {
	inWorld(t, func(world *world) {
		w := &tenant{world: world, registry: &registry{now: Registration{Kind: layout.Registered}}}
		world.registry = w.registry
		for range 2 {
			w.newTerm(tenantPolicy())
			w.write(5)
		}
		test(w)
	})
}

// write commits n transactions, one per second, and archives each in a segment of its own.
func (w *tenant) write(n int) {
	w.t.Helper()
	for range n {
		w.commit()
		if err := w.archiver.Flush(w.t.Context(), testDB); err != nil {
			w.t.Fatal(err)
		}
		time.Sleep(time.Second)
	}
}

// delete deletes the database, and returns its last TXID.
func (w *tenant) delete() walstream.TXID {
	w.end = walstream.Position{Epoch: w.epoch, TXID: w.pos.TXID}
	w.archiver.Forget(testDB)
	if err := errors.Join(w.Tell(w.t.Context(), testDB, Report{}), w.log.Forget(testDB)); err != nil {
		w.t.Fatal(err)
	}
	w.registry.set(layout.Deleted, w.end)
	return w.end.TXID
}

// reuse creates a new database with the same name.
func (w *tenant) reuse() {
	for no := range w.count {
		w.set(no + 1)
	}
	w.pos = walstream.Position{Epoch: w.epoch, TXID: w.end.TXID + 1, Checksum: w.sum()}
	if err := w.log.Base(&walstream.Header{Database: testDB, Kind: walstream.KindBase, PageSize: testPageSize, PageCount: w.count,
		Time: now(), Post: w.pos}); err != nil {
		w.t.Fatal(err)
	}
	w.remember()
	w.registry.set(layout.Registered, w.end)
	w.archiver.Database(testDB)
}

// failOver starts the next term while the name is unused.
func (w *tenant) failOver() {
	w.stop()
	w.epoch++
	w.start(tenantPolicy())
}

func (w *tenant) wantFailure(target restore.Target, want error) {
	w.t.Helper()
	if txid, err := w.restored(target); !errors.Is(err, want) {
		w.t.Errorf("restore to %+v: transaction %d, %v; want %v\n%s", target, txid, err, want, w.keys())
	}
}

// A deleted database stays restorable for the retention period, however long it was idle before, and then leaves
// nothing behind. That holds if the primary stops before it has marked the deletion, and if a deletion fails.
func TestDeletedDatabaseIsDropped(t *testing.T) {
	for name, fault := range map[string]store.Fault{
		"no fault": {}, "no mark": {Kind: store.KindPut, Key: "app/mark-*", Err: store.ErrDenied},
	} {
		t.Run(name, func(t *testing.T) {
			inTenant(t, func(w *tenant) {
				time.Sleep(20 * time.Hour)
				w.store.Inject(fault)
				last := w.delete()
				time.Sleep(time.Minute)
				if failed := w.archiver.RemovalErr() != nil; failed != (fault.Err != nil) {
					w.t.Errorf("reported %v", w.archiver.RemovalErr())
				}
				w.stop()
				w.store.Inject(store.Fault{Kind: store.KindDelete, Key: "app/*/*", Skip: w.rnd.IntN(2), Times: 1, Err: errors.New("lost")})
				w.failOver()
				time.Sleep(23 * time.Hour)
				w.wantRestored(restore.Target{}, last)
				w.wantFailure(restore.Target{After: w.end}, restore.ErrNoDatabase)
				time.Sleep(3 * time.Hour)
				if strings.Contains(w.keys(), testDB+"/") || w.archiver.RemovalErr() != nil {
					w.t.Errorf("%v; left:\n%s", w.archiver.RemovalErr(), w.keys())
				}
				w.reuse()
				w.write(2)
				w.wantRestored(restore.Target{Incarnation: last + 1}, w.pos.TXID)
			})
		})
	}
}

// The retention of a new database neither thins out nor removes the deleted one that had its name, the removal of
// the deleted one spares the new one, and no restore crosses from one to the other.
func TestReusedNameKeepsIncarnationsApart(t *testing.T) {
	for name, between := range map[string]func(*tenant){"same epoch": func(*tenant) {}, "next epoch": (*tenant).failOver} {
		t.Run(name, func(t *testing.T) {
			inTenant(t, func(w *tenant) {
				time.Sleep(20 * time.Hour)
				w.write(3)
				before, last := time.Now(), w.delete()
				time.Sleep(time.Second)
				between(w)
				w.reuse()
				w.write(70)
				for range 23 {
					time.Sleep(time.Hour)
					w.write(1)
				}
				w.wantRestored(restore.Target{Incarnation: 1}, last)
				w.wantRestored(restore.Target{Incarnation: 1, TXID: last - 1}, last-1)
				w.wantRestored(restore.Target{}, w.pos.TXID)
				w.wantFailure(restore.Target{Time: before}, restore.ErrTooEarly)
				w.wantFailure(restore.Target{TXID: last}, restore.ErrTooEarly)
				time.Sleep(3 * time.Hour)
				w.wantFailure(restore.Target{Incarnation: 1}, restore.ErrNoDatabase)
				w.wantRestored(restore.Target{Incarnation: last + 1}, w.pos.TXID)
				checked, err := restore.NewSource(w.store, testDB).Check(w.t.Context(), 1, nil)
				if err := errors.Join(err, w.archiver.Status(testDB).Err); err != nil || len(checked.Problems) > 0 {
					w.t.Errorf("%v, %+v", err, checked)
				}
			})
		})
	}
}

// Nothing of a new database is uploaded before the archive has recorded the deletion of its predecessor.
func TestReuseWaitsForTheMark(t *testing.T) {
	inTenant(t, func(w *tenant) {
		w.store.Inject(store.Fault{Kind: store.KindPut, Key: "app/mark-*", Err: store.ErrDenied})
		last := w.delete()
		w.reuse()
		time.Sleep(time.Minute)
		w.wantRestored(restore.Target{}, last)
		w.store.Inject()
		w.write(1)
		w.wantRestored(restore.Target{Incarnation: last + 1}, w.pos.TXID)
	})
}

// A deleted database stays while a clock is wrong or expiry is held, and if the cluster does not know the deletion.
func TestDropNeedsCertainty(t *testing.T) {
	for name, doubt := range map[string]func(*tenant){
		"clock":     func(w *tenant) { w.setClockErr(errors.New("wrong")) },
		"hold":      func(w *tenant) { w.archiver.SetHold(w.epoch) },
		"recovered": func(w *tenant) { w.registry.set(layout.Unregistered, walstream.Position{}) },
	} {
		t.Run(name, func(t *testing.T) {
			inTenant(t, func(w *tenant) {
				last := w.delete()
				time.Sleep(time.Minute)
				doubt(w)
				time.Sleep(48 * time.Hour)
				w.wantRestored(restore.Target{Incarnation: 1}, last)
			})
		})
	}
}

// An unregistered database is marked and kept. A new primary repairs a mark that its predecessor has left outdated.
func TestUnregisteredMarks(t *testing.T) {
	inTenant(t, func(w *tenant) {
		wantMark := func(want layout.MarkKind) {
			w.t.Helper()
			time.Sleep(time.Minute)
			if _, marks, err := restore.NewSource(w.store, testDB).Marks(w.t.Context()); err != nil || marks.Last().Kind != want {
				w.t.Fatalf("marks %+v, %v; want %s", marks, err, want)
			}
		}
		w.archiver.Forget(testDB)
		w.registry.set(layout.Unregistered, walstream.Position{})
		wantMark(layout.Unregistered)
		time.Sleep(72 * time.Hour)
		w.wantRestored(restore.Target{}, w.pos.TXID)
		w.stop()
		w.registry.set(layout.Registered, walstream.Position{})
		w.newTerm(tenantPolicy())
		wantMark(layout.Registered)
	})
}

// A retention that is shortened by mistake, or a hold that is lifted, can be corrected within the grace period.
func TestDropWaitsForGraceAfterShortening(t *testing.T) {
	short := tenantPolicy()
	short.Retention = 2 * time.Hour
	shorten := func(w *tenant) {
		if err := w.archiver.SetPolicy(short); err != nil {
			w.t.Fatal(err)
		}
	}
	for name, change := range map[string]func(*tenant){
		"shortened": shorten,
		"hold lifted": func(w *tenant) {
			w.archiver.SetHold(HoldAll)
			shorten(w)
			time.Sleep(time.Hour)
			w.archiver.SetHold(0)
		},
	} {
		t.Run(name, func(t *testing.T) {
			inTenant(t, func(w *tenant) {
				last := w.delete()
				time.Sleep(10 * time.Hour)
				change(w)
				time.Sleep(short.Grace - time.Second)
				w.wantRestored(restore.Target{}, last)
				time.Sleep(2 * dropInterval)
				w.wantFailure(restore.Target{}, restore.ErrNoDatabase)
			})
		})
	}
}
