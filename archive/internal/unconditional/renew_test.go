package unconditional_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/archive/internal/unconditional"
	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/owner"
	"github.com/lsnode/lsnode/archive/store"
)

// Two clusters bootstrap from one archive at the same time. The second write arrives after the first has been read back.
func TestOnlyOneConcurrentBootstrapSucceeds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := store.NewMemory(nil)
		if err := owner.Claim(t.Context(), m, "lost", []byte("key")); err != nil {
			t.Fatal(err)
		}
		a, b := race(overwriting{m, layout.ClusterKey, time.Second, 0}, overwriting{m, layout.ClusterKey, 3 * time.Second, 0},
			func(s store.Store, name string) error {
				o, err := owner.Read(t.Context(), s)
				if err != nil {
					return err
				}
				return o.Renew(t.Context(), s, uint64(name[0]))
			})
		if a == nil || b != nil {
			t.Errorf("first: %v; second: %v", a, b)
		}
	})
}

// Two clusters with the same ID and floor take the archive back at the same time.
func TestOnlyOneConcurrentChangeOfTheFirstEpochSucceeds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := store.NewMemory(nil)
		if err := owner.ClaimForEpoch(t.Context(), m, "c", 1, 1, nil, owner.Expect{Term: owner.Term{Began: 1}}, []byte("key")); err != nil {
			t.Fatal(err)
		}
		a, b := race(overwriting{m, layout.ClusterKey, time.Second, 0}, overwriting{m, layout.ClusterKey, 3 * time.Second, 0},
			func(s store.Store, name string) error {
				o, err := owner.Read(t.Context(), s)
				if err != nil {
					return err
				}
				next := o
				next.Term.Began = uint64(name[0])
				return o.Replace(t.Context(), s, next)
			})
		if a == nil || b != nil {
			t.Errorf("first: %v; second: %v", a, b)
		}
	})
}

func TestClaimReportsEachFailedStep(t *testing.T) {
	broken := errors.New("broken")
	for name, c := range map[string]struct {
		after time.Duration
		fault store.Fault
	}{
		"probe":        {0, store.Fault{Kind: store.KindDelete, Err: broken}}, // only the probe deletes
		"write":        {0, store.Fault{Kind: store.KindPut, Key: layout.ClusterKey, Err: broken}},
		"confirmation": {time.Hour + 2*time.Second, store.Fault{Key: layout.ClusterKey, Times: 1, Err: broken}},
	} {
		synctest.Test(t, func(t *testing.T) {
			m := store.NewMemory(nil)
			time.AfterFunc(c.after, func() { m.Inject(c.fault) })
			synctest.Wait()
			s := unconditional.Emulate(overwriting{m, layout.ClusterKey, time.Hour, 0})
			if err := owner.Claim(t.Context(), s, "a", []byte("key")); !errors.Is(err, broken) {
				t.Errorf("%s: got %v", name, err)
			}
		})
	}
}
