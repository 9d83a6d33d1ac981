package archiver

import (
	"context"
	"iter"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lsnode/lsnode/archive/store"
)

// listingLag is how long a store may take to list an object that it already serves by name. Restores find objects only
// through listings, so an object that stays unlisted for longer counts as missing.
const listingLag = 5 * time.Minute

// statConcurrency limits how many unlisted objects are requested concurrently.
const statConcurrency = 16

// recentUploads holds the keys of a database's objects that the store may not list yet. The zero value is empty. It is
// safe for concurrent use.
type recentUploads struct {
	mu     sync.Mutex
	byKey  map[string]recentUpload // guarded by mu
	lagged atomic.Bool             // a listing in this term has lacked an object that exists
}

// recentUpload is what is known about one object of [recentUploads].
type recentUpload struct {
	at     time.Time
	listed bool // the store's own listing has shown the object
}

// Unlisted returns the upload times, by key, of the objects from the last minutes that the archiver has not seen in a
// listing. A restore may not find them yet. Some may have been deleted since. lagged reports whether the store has
// listed any object late during this term.
func (a *Archiver) Unlisted() (uploads map[string]time.Time, lagged bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	uploads = map[string]time.Time{}
	for _, d := range a.databases {
		d.recent.copyUnlisted(uploads)
		lagged = lagged || d.recent.lagged.Load()
	}
	return uploads, lagged
}

// add records an upload at the given time. It reports whether the key is new, and recent enough to be unlisted.
func (r *recentUploads) add(key string, at time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.pruneLocked()
	if _, known := r.byKey[key]; known || time.Since(at) >= listingLag {
		return false
	}
	if r.byKey == nil {
		r.byKey = map[string]recentUpload{}
	}
	r.byKey[key] = recentUpload{at: at}
	return true
}

// created records that an object was just created. It may replace a deleted object that the store had listed.
func (r *recentUploads) created(key string) {
	r.mu.Lock()
	delete(r.byKey, key)
	r.mu.Unlock()
	r.add(key, time.Now())
}

// markListed records that the store lists an object. It ignores other keys.
func (r *recentUploads) markListed(key string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if upload, known := r.byKey[key]; known {
		r.byKey[key] = recentUpload{at: upload.at, listed: true}
	}
}

// copyUnlisted adds the upload times of the objects that no listing has shown to dst.
func (r *recentUploads) copyUnlisted(dst map[string]time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.pruneLocked()
	for key, upload := range r.byKey {
		if !upload.listed {
			dst[key] = upload.at
		}
	}
}

// keys returns the keys in ascending order.
func (r *recentUploads) keys() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.pruneLocked()
	return slices.Sorted(maps.Keys(r.byKey))
}

func (r *recentUploads) pruneLocked() {
	maps.DeleteFunc(r.byKey, func(_ string, upload recentUpload) bool { return time.Since(upload.at) >= listingLag })
	if len(r.byKey) == 0 {
		r.byKey = nil // a map never shrinks, and most of many databases are idle
	}
}

// completedStore is a store whose listings include the recent uploads of one database, provided that the store serves
// them by name. It sends no additional request while the store's own listings are complete.
type completedStore struct {
	store.Store
	recent *recentUploads
	lagged atomic.Bool // a listing has lacked an object that exists
}

// withRecentUploads returns the view of s in which to plan restores of d.
func (d *Database) withRecentUploads(s store.Store) *completedStore {
	return &completedStore{Store: s, recent: &d.recent}
}

// Unwrap returns the underlying store, whose capabilities remain available.
func (s *completedStore) Unwrap() store.Store { return s.Store }

// expectedEntry is an entry that a listing should have because of a recent upload.
type expectedEntry struct {
	name string // the key, or its directory in a delimited listing
	key  string
}

// expectedEntries returns the entries that the sorted keys contribute to a listing, in order.
func expectedEntries(keys []string, prefix, after string, delimited bool) (all []expectedEntry) {
	for _, key := range keys {
		rest, within := strings.CutPrefix(key, prefix)
		name := key
		if dir, _, below := strings.Cut(rest, "/"); below && delimited {
			name = prefix + dir + "/"
		}
		if within && name > after {
			all = append(all, expectedEntry{name, key})
		}
	}
	return slices.CompactFunc(all, func(a, b expectedEntry) bool { return a.name == b.name })
}

// List implements [store.Store]. It merges the unlisted objects into the store's listing.
func (s *completedStore) List(ctx context.Context, prefix, after string, delimited bool) iter.Seq2[store.Object, error] {
	return func(yield func(store.Object, error) bool) {
		expected := expectedEntries(s.recent.keys(), prefix, after, delimited)
		for o, err := range s.Store.List(ctx, prefix, after, delimited) {
			if err != nil {
				yield(o, err)
				return
			}
			skipped, listed := slices.BinarySearchFunc(expected, o.Key, func(e expectedEntry, name string) int {
				return strings.Compare(e.name, name)
			})
			if listed {
				s.recent.markListed(o.Key)
			}
			if !s.yieldExisting(ctx, expected[:skipped], yield) || !yield(o, nil) {
				return
			}
			if expected = expected[skipped:]; listed {
				expected = expected[1:]
			}
		}
		s.yieldExisting(ctx, expected, yield)
	}
}

// yieldExisting requests unlisted entries by name, and yields those that exist. It reports whether the listing continues.
func (s *completedStore) yieldExisting(ctx context.Context, unlisted []expectedEntry, yield func(store.Object, error) bool) bool {
	if len(unlisted) == 0 {
		return true
	}
	found := make([]store.Object, len(unlisted))
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(statConcurrency)
	for i, entry := range unlisted {
		group.Go(func() error {
			o, err := s.Stat(ctx, entry.key)
			if damaged(err) { // the restore plan reports the gap if it needs the object
				return nil
			}
			found[i] = store.Object{Key: entry.name, Size: o.Size, Modified: o.Modified}
			return err
		})
	}
	if err := group.Wait(); err != nil {
		yield(store.Object{}, err)
		return false
	}
	for _, o := range found {
		if o.Key == "" {
			continue
		}
		s.lagged.Store(true)
		s.recent.lagged.Store(true)
		if !yield(o, nil) {
			return false
		}
	}
	return true
}
