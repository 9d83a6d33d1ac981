// Package unconditional emulates conditional writes on a store that has none: it checks the condition, writes, and reads
// the object back.
//
// The emulation is not atomic. Two writers that both check before either writes can both succeed, and the later write
// wins. Segments and snapshots have one writer, the primary of their epoch. For the other objects, package owner
// confirms a claim after a delay, a node rereads the owner before it deletes, and such a store never votes.
//
// # Claiming an archive
//
// Two writers can pass that check at the same time, so lsnode takes more care with cluster.json, the object that
// names the cluster that owns the archive. A cluster that claims the archive writes this object, and checks after 3
// seconds that no other cluster has replaced it. lsnode also rereads the object before it deletes backups.
package unconditional

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"time"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/internal/sys/backoff"
)

// Parameter is the URL parameter that selects the emulation if it is false.
const Parameter = "conditional-writes"

// writeGap separates two writes of an object, because Backblaze B2 may reorder writes within one second.
const writeGap = time.Second

// Is reports whether s emulates conditional writes. It relies on the URL, which every wrapper of a store preserves.
func Is(s store.Store) bool {
	u, err := url.Parse(s.URL())
	return err == nil && u.Query().Get(Parameter) == "false"
}

// Emulate returns a store with conditional writes, given one whose Put and Replace always overwrite. That store must
// return the last completed write to every reader.
func Emulate(s store.Store) store.Store { return emulated{s} }

type emulated struct{ store.Store }

// Unwrap returns the wrapped store.
func (s emulated) Unwrap() store.Store { return s.Store }

// current returns the attributes of an object, or the zero value if it does not exist. Stat would need a second request
// on S3 to tell a missing object from a missing bucket.
func (s emulated) current(ctx context.Context, key string) (store.Object, error) {
	r, o, err := s.Get(ctx, key, 0, 1)
	if errors.Is(err, store.ErrNotFound) {
		return store.Object{}, nil
	} else if err != nil {
		return o, err
	}
	return o, r.Close()
}

// Put implements [store.Store]. It passes the body on unread. The metadata of a segment or snapshot has a checksum, so
// it shows whose content was stored.
func (s emulated) Put(ctx context.Context, key string, body store.Body, meta store.Meta) error {
	if o, err := s.current(ctx, key); err != nil {
		return err
	} else if o.Key != "" {
		return fmt.Errorf("put %s: %w", key, store.ErrExists)
	}
	if err := s.Store.Put(ctx, key, body, meta); err != nil {
		return err
	}
	o, err := s.Stat(ctx, key)
	if err != nil { // not wrapped, because ErrNotFound would be taken for damage
		return fmt.Errorf("put %s: cannot read it back: %v", key, err)
	}
	same := o.Size == body.Size()
	for name, value := range meta { // the store may add metadata
		same = same && o.Meta[name] == value
	}
	if !same {
		return fmt.Errorf("put %s: another write replaced it: %w", key, store.ErrExists)
	}
	return nil
}

// Replace implements [store.Store].
func (s emulated) Replace(ctx context.Context, key, version string, content []byte, meta store.Meta) (string, error) {
	o, err := s.current(ctx, key)
	// Modification times are rounded down to seconds, and the store's clock may be ahead.
	if wait := min(time.Until(o.Modified.Add(2*writeGap)), writeGap); err == nil && o.Version == version && wait > 0 {
		backoff.Sleep(ctx, wait)
		o, err = s.current(ctx, key)
	}
	if err == nil && o.Version == version {
		if version, err = s.Store.Replace(ctx, key, version, content, meta); err == nil {
			o, err = s.current(ctx, key)
		}
	}
	if err != nil {
		return "", err
	} else if o.Version != version {
		return "", fmt.Errorf("replace %s: %w", key, store.ErrChanged)
	}
	return version, nil
}
