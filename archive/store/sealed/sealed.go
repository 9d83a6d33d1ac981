package sealed

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"strings"
	"sync"

	"github.com/lsnode/lsnode/archive/store"
)

var _ store.Store = (*Store)(nil)

// Store wraps another store and encrypts new objects. It can also read unencrypted objects. However, each
// epoch's directory is encrypted as a whole or not at all, so an unencrypted object in an encrypted directory
// counts as damaged.
type Store struct {
	store.Store
	keys *Keys

	mu sync.Mutex
	// folders caches whether and how each epoch's directory is encrypted. It is indexed by the key of the
	// directory's manifest (epoch.json) and guarded by mu.
	folders map[string]*folder
	objects map[string]*object // cached headers for range reads; guarded by mu
}

// New returns a store that encrypts objects with keys and writes them to st.
func New(st store.Store, keys *Keys) *Store {
	return &Store{Store: st, keys: keys, folders: map[string]*folder{}, objects: map[string]*object{}}
}

// Unwrap returns the wrapped store.
func (s *Store) Unwrap() store.Store { return s.Store }

// Put implements [store.Store]. Encryption enlarges the metadata, so Put accepts less than the usual 2 KiB
// of it.
func (s *Store) Put(ctx context.Context, key string, content store.Body, meta store.Meta) error {
	if err := cmp.Or(store.CheckKey(key), store.CheckMeta(meta)); err != nil {
		return err
	}
	fail := func(err error) error { return fmt.Errorf("put %s: %w", key, err) }
	manifest := manifestOf(key)
	var f *folder
	var err error
	if key != manifest {
		if f, err = s.folderOf(ctx, key); err != nil {
			return fail(err)
		}
	}
	h, err := newHeader(s.keys, key)
	if err != nil {
		return fail(err)
	}
	// The key in a manifest's encryption header also encrypts the metadata of the segments in its directory. So
	// when recreating a manifest, reuse its cached header. A new header would have a new key, and that metadata
	// would become unreadable.
	if cached := s.cachedHeader(manifest); key == manifest && cached != nil {
		h = cached
	}
	metaFrom := h
	if f != nil {
		if metaFrom = f.manifest; metaFrom == nil || metaFrom.fileKey == nil || metaFrom.chunkOffset() != h.chunkOffset() {
			return fail(errors.New("its directory was created without encryption or for different recipients"))
		}
	}
	if meta, err = sealMeta(meta, key, metaFrom.fileKey, f != nil); err != nil {
		return fail(err)
	}
	b, err := newBody(h, content)
	if err != nil {
		return fail(err)
	}
	if err = s.Store.Put(ctx, key, b, meta); key == manifest {
		// This object is a directory's manifest, whose encryption header h is needed for the directory's other
		// objects. Cache h only if the upload succeeded. After an error, the store may hold either this
		// manifest or one that another process uploaded.
		if err == nil {
			s.cacheFolder(manifest, h)
		} else if s.cachedHeader(manifest) != h {
			s.evictFolder(manifest)
		}
	}
	return err
}

// Replace implements [store.Store]. Encryption enlarges the content, so Replace accepts less than
// [store.MaxReplace] bytes.
//
// Replacing a directory's manifest (epoch.json) does not change how the manifest is encrypted, because readers
// need its encryption header to read the directory's other objects. An unencrypted manifest stays unencrypted.
func (s *Store) Replace(ctx context.Context, key, version string, content []byte, meta store.Meta) (string, error) {
	if err := cmp.Or(store.CheckKey(key), store.CheckReplace(content), store.CheckMeta(meta)); err != nil {
		return "", err
	}
	fail := func(err error) (string, error) { return "", fmt.Errorf("replace %s: %w", key, err) }
	var h *header
	if key == manifestOf(key) {
		f, err := s.folderOf(ctx, key)
		switch {
		case err != nil:
			return fail(err)
		case f != nil && f.manifest == nil:
			return s.Store.Replace(ctx, key, version, content, meta)
		case f != nil && f.manifest.fileKey == nil:
			return fail(store.ErrSealed)
		case f != nil:
			h = f.manifest
		}
	}
	if h == nil {
		var err error
		if h, err = newHeader(s.keys, key); err != nil {
			return fail(err)
		}
	}
	b, err := newBody(h, store.Bytes(content))
	if err != nil {
		return fail(err)
	}
	sealed, err := io.ReadAll(io.NewSectionReader(b, 0, b.Size()))
	if err != nil {
		return fail(err)
	}
	// The new content normally has a newly generated encryption key, which cannot decrypt the old metadata.
	// Some object stores keep the old metadata unless the request overwrites it. So send encrypted metadata
	// even if meta is empty.
	//
	// File system stores remove the old metadata themselves, so send them nothing if meta is empty. They write
	// metadata and content separately, and a reader could see a mismatched pair.
	seal := encryptMeta
	if s.Directory() {
		seal = sealMeta
	}
	if meta, err = seal(meta, key, h.fileKey, false); err != nil {
		return fail(err)
	}
	return s.Store.Replace(ctx, key, version, sealed, meta)
}

// Stat implements [store.Store].
func (s *Store) Stat(ctx context.Context, key string) (store.Object, error) {
	o, err := s.Store.Stat(ctx, key)
	if err != nil {
		return o, err
	}
	f, err := s.folderOf(ctx, key)
	if err != nil {
		return store.Object{}, fmt.Errorf("stat %s: %w", key, err)
	}
	var own *header
	if f == nil {
		start, attrs, err := s.fetchHeader(ctx, key)
		if errors.Is(err, store.ErrDamaged) && key == manifestOf(key) {
			// Stat must succeed even for a damaged manifest, because replacing the manifest requires its
			// current version.
			return o, nil
		}
		if err != nil {
			return store.Object{}, fmt.Errorf("stat %s: %w", key, err)
		}
		o = attrs
		if own, err = s.unlock(start, key, nil); err != nil {
			return store.Object{}, fmt.Errorf("stat %s: %w", key, err)
		}
	}
	if o, err = describe(o, f, own); err != nil {
		return store.Object{}, fmt.Errorf("stat %s: %w", key, err)
	}
	return o, nil
}

// The describe function converts an object's stored size and metadata to their plaintext values. An unencrypted
// object is returned unchanged.
//
// The conversion needs the length of an encryption header and the key for the metadata. An object normally
// shares both with the manifest of its epoch's directory. So the manifest's header in f is used, or the
// object's own header if f is nil.
func describe(o store.Object, f *folder, own *header) (store.Object, error) {
	h, inFolder := own, f != nil && o.Key != manifestOf(o.Key)
	if f != nil {
		h = f.manifest
	}
	if h == nil {
		return o, nil
	}
	o.Size, _ = plainSize(o.Size - h.chunkOffset()) // An impossible encrypted size yields 0 here; Get reports the damage.
	var err error
	o.Meta, err = openMeta(o.Meta, o.Key, h.fileKey, inFolder)
	return o, err
}

// List implements [store.Store]. It reports plaintext sizes, so it needs the length of each object's encryption
// header. The headers in an epoch's directory normally have the same length, so List can use one cached header
// for the whole directory.
func (s *Store) List(ctx context.Context, prefix, after string, delimited bool) iter.Seq2[store.Object, error] {
	return func(yield func(store.Object, error) bool) {
		for o, err := range s.Store.List(ctx, prefix, after, delimited) {
			if err == nil && !strings.HasSuffix(o.Key, "/") {
				o, err = s.describeListed(ctx, o)
			}
			if errors.Is(err, store.ErrNotFound) { // The object was deleted after it was listed.
				continue
			}
			if !yield(o, err) || err != nil {
				return
			}
		}
	}
}

func (s *Store) describeListed(ctx context.Context, o store.Object) (store.Object, error) {
	f, err := s.folderOf(ctx, o.Key)
	if err != nil {
		return store.Object{}, fmt.Errorf("list %s: %w", o.Key, err)
	}
	var own *header
	if f == nil {
		start, attrs, err := s.fetchHeader(ctx, o.Key)
		if err != nil && !errors.Is(err, store.ErrDamaged) {
			return store.Object{}, fmt.Errorf("list %s: %w", o.Key, err)
		}
		if err == nil && start.raw != nil {
			own, o = &header{raw: start.raw}, attrs
		}
	}
	return describe(o, f, own)
}
