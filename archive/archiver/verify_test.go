package archiver

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
)

// loseObjects starts an archiver, archives two commits and then deletes objects from the store. If newestOnly
// is true, it deletes only the objects written since the second commit. Otherwise it deletes all objects.
func (w *world) loseObjects(newestOnly bool) {
	w.t.Helper()
	w.newTerm(testPolicy())
	w.commit()
	time.Sleep(time.Hour)
	kept := w.store.Keys()
	w.commit()
	time.Sleep(time.Minute)
	for _, key := range w.store.Keys() {
		if !newestOnly || !slices.Contains(kept, key) {
			w.store.Corrupt(key, nil)
		}
	}
}

// If an idle database's archived objects are lost, FlushVerified repairs the archive. Without that call, the
// periodic restorability check repairs it.
func TestIdleArchiveIsVerified(t *testing.T) {
	t.Parallel()
	for i := range 8 {
		newestOnly, failover, flush := i&1 != 0, i&2 != 0, i&4 != 0
		inWorld(t, func(w *world) {
			w.t.Logf("newest only %v, failover %v, flush %v", newestOnly, failover, flush)
			w.loseObjects(newestOnly)
			if failover {
				w.newTerm(testPolicy())
			}
			ctx, cancel := context.WithTimeout(w.t.Context(), 5*time.Second)
			defer cancel()
			if !flush {
				time.Sleep(proveIdleEach + time.Minute)
			} else if err := w.archiver.FlushVerified(ctx, testDB); err != nil {
				w.t.Fatal(err)
			}
			w.wantRestored(restore.Target{}, w.pos.TXID)
		})
	}
}

func TestFlushVerifiedFailsUntilRepaired(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.loseObjects(false)
		w.store.Inject(store.Fault{Kind: store.KindPut, Err: errors.New("full")})
		ctx, cancel := context.WithTimeout(w.t.Context(), 5*time.Second)
		defer cancel()
		if err := w.archiver.FlushVerified(ctx, testDB); !Unusable(err) || w.archiver.Status(testDB).Err == nil {
			w.t.Errorf("%v, with status %+v", err, w.archiver.Status(testDB))
		}
	})
}

// If Forget unregisters a database while Flush or Test is blocked on that database, the blocked call returns
// ErrUnknown.
func TestForgetWakesWaiters(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.newTerm(testPolicy())
		a := w.archiver
		w.stop()
		a.Forget(testDB)
		a.Database(testDB)
		ctx, cancel := context.WithTimeout(w.t.Context(), time.Minute)
		defer cancel()
		ended := make(chan error, 2)
		go func() { ended <- a.Flush(ctx, testDB) }()
		go func() { _, err := a.Test(ctx, testDB); ended <- err }()
		time.Sleep(time.Second)
		a.Forget(testDB)
		for range 2 {
			if err := <-ended; !errors.Is(err, ErrUnknown) {
				w.t.Error(err)
			}
		}
	})
}

// Soon after it starts, a new primary checks the object store for the database's archive, even if there are no
// new commits. Its status then reports the archive as found.
func TestNewTermFindsIdleDatabase(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.newTerm(testPolicy())
		w.commit()
		time.Sleep(time.Hour)
		w.newTerm(testPolicy())
		if w.archiver.Status(testDB).Found {
			w.t.Error("found before any check")
		}
		time.Sleep(2 * proveFirst)
		if s := w.archiver.Status(testDB); !s.Found || s.Err != nil {
			w.t.Errorf("status %+v", s)
		}
	})
}
