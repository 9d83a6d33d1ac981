package livecopy

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/store"
)

// hookedStore calls a function after it has read the metadata of a segment.
type hookedStore struct {
	store.Store
	after func()
}

func (s hookedStore) Stat(ctx context.Context, key string) (store.Object, error) {
	if strings.HasSuffix(key, ".ltx") {
		defer s.after()
	}
	return s.Store.Stat(ctx, key)
}

func TestArchiveThatShrinksAfterThePollUndoesNothing(t *testing.T) {
	w := newWorld(t, store.NewMemory(nil))
	w.step()
	path := replicaOf(t, w, w.places()...)
	w.commit(1) // not archived, so that the update needs a new listing
	w.step()
	f := follow(t, path, placeOf(hookedStore{w.st, sync.OnceFunc(func() {
		w.remove(1, layout.LevelRaw, 4, 4)
		w.remove(1, layout.LevelRaw, 2, 2)
	})}))
	s := f.waitFor("a verdict", func(s Status) bool { return errors.Is(s.Destinations[0].Err, ErrBehind) || s.Position.TXID == 1 })
	if s.Position != w.timeline[1].Post {
		t.Errorf("the replica has gone back to %s, want %s", s.Position, w.timeline[1].Post)
	}
}
