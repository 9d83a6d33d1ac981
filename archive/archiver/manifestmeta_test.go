package archiver

import (
	"context"
	"maps"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
)

// replaceSpy counts the replacements of one object, and fails the first ones with the given errors.
type replaceSpy struct {
	store.Store
	key      string
	calls    atomic.Int32
	failures []error
}

func (s *replaceSpy) Replace(ctx context.Context, key, version string, b []byte, meta store.Meta) (string, error) {
	if key != s.key {
		return s.Store.Replace(ctx, key, version, b, meta)
	}
	if n := int(s.calls.Add(1)); n <= len(s.failures) {
		return "", s.failures[n-1]
	}
	return s.Store.Replace(ctx, key, version, b, meta)
}

func TestManifestMetaIsUpdatedWithoutACommit(t *testing.T) {
	t.Parallel()
	before, after := store.Meta{"inside": "false", "path": "1"}, store.Meta{"inside": "true"}
	for name, c := range map[string]struct {
		meta, want   store.Meta
		failures     []error
		replacements int32
		encrypted    bool
		node         string // of the second term
	}{
		"changed":            {meta: after, want: after, replacements: 1},
		"changed, encrypted": {meta: after, want: after, replacements: 1, encrypted: true},
		"another node":       {meta: after, want: before, node: "n2"},
		"unchanged":          {meta: before, want: before},
		"unknown":            {want: before},
		"store fails once":   {meta: after, want: after, failures: []error{errTest}, replacements: 2},
		"store refuses":      {meta: after, want: before, failures: []error{store.ErrDenied}, replacements: 1},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				if w.meta = before; c.encrypted {
					w.sealKeys = newKey(w.t).keys(w.t)
				}
				w.newTerm(testPolicy())
				w.run(5*time.Second, time.Second)
				time.Sleep(time.Minute)
				key := layout.EpochFolder(testDB, w.epoch, false).Manifest()

				w.stop()
				spy := &replaceSpy{key: key, failures: c.failures}
				w.meta, w.wrap = c.meta, func(s store.Store) store.Store { spy.Store = s; return spy }
				w.name = c.node
				w.newTerm(testPolicy())
				time.Sleep(3 * proveIdleEach)
				o, err := w.open(w.sealKeys).Stat(w.t.Context(), key)
				if err != nil || !maps.Equal(o.Meta, c.want) || spy.calls.Load() != c.replacements {
					w.t.Errorf("the manifest has %v (%v) after %d replacements, want %v after %d",
						o.Meta, err, spy.calls.Load(), c.want, c.replacements)
				}
				if n := w.eventCount(KindError); n > 0 {
					w.t.Errorf("%d jobs have failed", n)
				}
				w.wantRestored(restore.Target{}, w.pos.TXID)
			})
		})
	}
}
