package replay

import (
	"context"
	"io"
	"iter"
	"runtime"
	"testing"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

// longStore lists many segments after transaction 2, without storing them. The last one reads like that transaction.
type longStore struct {
	store.Store
	folder layout.Folder
	last   walstream.TXID
}

func (s longStore) key(txid walstream.TXID) string {
	return s.folder.Key(layout.Segment{Min: txid, Max: txid})
}

func (s longStore) List(ctx context.Context, prefix, after string, delimited bool) iter.Seq2[store.Object, error] {
	return func(yield func(store.Object, error) bool) {
		for o, err := range s.Store.List(ctx, prefix, after, delimited) {
			more := yield(o, err)
			if o.Key == s.key(2) {
				for txid := walstream.TXID(3); more && txid <= s.last; txid++ {
					more = yield(store.Object{Key: s.key(txid), Size: o.Size}, nil)
				}
			}
			if !more {
				return
			}
		}
	}
}

func (s longStore) Stat(ctx context.Context, _ string) (store.Object, error) {
	return s.Store.Stat(ctx, s.key(2))
}

func (s longStore) Get(ctx context.Context, key string, offset, length int64) (io.ReadCloser, store.Object, error) {
	if key == s.key(s.last) {
		key = s.key(2)
	}
	return s.Store.Get(ctx, key, offset, length)
}

func TestMemoryPerRestorePoint(t *testing.T) {
	testenv.Extended(t, "lists 100,000 objects")
	const points = 100_000
	heap := func() int64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return int64(stats.HeapAlloc)
	}
	a := newArchive(t, insert)
	a.store = longStore{a.store, a.Folder, points}
	before := heap()
	var each int64
	// The replay ends with an error at the first segment that is only listed.
	_, err := play(t, a.timeline(), Options{Progress: func(p restore.Progress) {
		if p.AllObjects == points-1 {
			each = (heap() - before) / points
		}
	}})
	t.Logf("%d live bytes per restore point; %v", each, err)
	if each <= 0 || each > 500 {
		t.Error("want at most 500, because the garbage collector lets the heap double")
	}
}
