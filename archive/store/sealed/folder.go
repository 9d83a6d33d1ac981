package sealed

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/store"
)

// folder records whether and how the objects in an epoch's directory are encrypted. This is derived from
// the directory's manifest (epoch.json). A folder is immutable.
type folder struct {
	manifest *header // The manifest's age header; nil if the directory is not encrypted or the header is unreadable.
}

// manifestOf returns the key of the manifest of the epoch directory that contains key, or "" if key is not
// in one.
func manifestOf(key string) string {
	parts := strings.SplitN(key, "/", 3)
	if len(parts) < 3 {
		return ""
	}
	database, epoch, err := layout.ParseEpochFolder(parts[0] + "/" + parts[1] + "/")
	if err != nil {
		return ""
	}
	return layout.EpochFolder(database, epoch, false).Manifest()
}

// folderOf returns the encryption state of the epoch directory that contains key. It returns nil if key is
// outside any epoch directory. It also returns nil if the directory's manifest does not exist and is not
// cached.
func (s *Store) folderOf(ctx context.Context, key string) (*folder, error) {
	manifest := manifestOf(key)
	if manifest == "" {
		return nil, nil
	}
	s.mu.Lock()
	f := s.folders[manifest]
	s.mu.Unlock()
	if f != nil {
		return f, nil
	}
	o, _, err := s.fetchHeader(ctx, manifest)
	if errors.Is(err, store.ErrNotFound) {
		return nil, nil
	}
	if err != nil && !errors.Is(err, store.ErrDamaged) {
		return nil, err
	}
	var h *header
	if err == nil && o.raw != nil {
		// Ignore a decryption error: computing plaintext sizes needs only the header's length. A later Get of the
		// manifest reports the error.
		if h, err = s.unlock(o, manifest, nil); err != nil {
			h = &header{raw: o.raw}
		}
	}
	return s.cacheFolder(manifest, h), nil
}

// cacheFolder caches h as the age header of a directory's manifest, and returns the directory's encryption
// state. A nil h means that the manifest is not encrypted. If the directory is already cached as encrypted, a
// nil h is ignored.
func (s *Store) cacheFolder(manifest string, h *header) *folder {
	s.mu.Lock()
	defer s.mu.Unlock()
	if cached := s.folders[manifest]; h == nil && cached != nil && cached.manifest != nil {
		// The manifest used to be encrypted, so it was truncated or overwritten. The directory's other objects are
		// still encrypted, so keep the cached header.
		return cached
	}
	f := &folder{manifest: h}
	s.folders[manifest] = f
	return f
}

// cachedHeader returns the cached header of a manifest, or nil if none is cached or it could not be
// decrypted.
func (s *Store) cachedHeader(manifest string) *header {
	s.mu.Lock()
	defer s.mu.Unlock()
	if f := s.folders[manifest]; f != nil && f.manifest != nil && f.manifest.fileKey != nil {
		return f.manifest
	}
	return nil
}

// evictFolder removes a directory from the cache.
func (s *Store) evictFolder(manifest string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.folders, manifest)
}

// fetchHeader reads an object's header and nonce. It also returns the attributes from the same response,
// because the object may have been replaced since an earlier Stat or List.
func (s *Store) fetchHeader(ctx context.Context, key string) (_ *object, attrs store.Object, err error) {
	r, attrs, err := s.Store.Get(ctx, key, 0, maxHeader+nonceSize)
	if err != nil {
		return nil, attrs, err
	}
	defer func() { err = errors.Join(err, r.Close()) }()
	start, err := readPrefix(bufio.NewReader(r), attrs)
	return start, attrs, err
}

// unlock decrypts an object's header, or returns nil if the object is not encrypted. f describes the object's
// directory and may be nil.
//
// The error wraps [store.ErrSealed] if no key fits, and [store.ErrDamaged] if the header was altered. An
// object in an encrypted directory also counts as damaged if it is plaintext, or if the keys decrypt the
// directory's manifest but not the object.
func (s *Store) unlock(o *object, key string, f *folder) (*header, error) {
	if o.raw == nil {
		if f != nil && f.manifest != nil {
			return nil, fmt.Errorf("%w: the object is unencrypted, but its directory is encrypted", store.ErrDamaged)
		}
		return nil, nil
	}
	h, err := openHeader(o.raw, key, s.keys.currentIdentities())
	if errors.Is(err, store.ErrSealed) {
		h, err = openHeader(o.raw, key, s.keys.reloadIdentities())
	}
	if errors.Is(err, store.ErrSealed) && f != nil && f.manifest != nil && f.manifest.fileKey != nil {
		err = fmt.Errorf("%w: the keys decrypt the directory's manifest but not this object", store.ErrDamaged)
	}
	return h, err
}

// Encrypted reports whether the objects in a manifest's directory are encrypted.
func (s *Store) Encrypted(ctx context.Context, manifest string) (bool, error) {
	f, err := s.folderOf(ctx, manifest)
	return f != nil && f.manifest != nil, err
}

// Current reports whether a manifest's directory was encrypted for exactly the recipients that s is
// configured with. It returns false if the manifest is missing, is not encrypted, or cannot be decrypted.
func (s *Store) Current(ctx context.Context, manifest string) (bool, error) {
	f, err := s.folderOf(ctx, manifest)
	if err != nil || f == nil || f.manifest == nil || f.manifest.fileKey == nil {
		return false, err
	}
	return f.manifest.tag == s.keys.tag(f.manifest.fileKey), nil
}
