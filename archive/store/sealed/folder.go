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
	manifest *header // The manifest's age header; nil if the directory is not encrypted.
}

// manifestOf returns the key of the manifest (epoch.json) in the epoch directory that contains key. It returns
// "" if key is outside any epoch directory.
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

// folderOf returns the encryption state of the epoch directory that contains key. It returns nil if there is no
// such directory, or no intact manifest to judge by. Callers must then inspect the object itself.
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
	if errors.Is(err, store.ErrNotFound) || errors.Is(err, store.ErrDamaged) || err == nil && o.empty {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var h *header
	if o.raw != nil {
		// Keep the encryption header even if it cannot be decrypted. Listings need only its length, which they
		// subtract from object sizes. A later Get reports the decryption error.
		if h, err = s.unlock(o, manifest, nil); err != nil {
			h = &header{raw: o.raw}
		}
	}
	return s.cacheFolder(manifest, h), nil
}

// cacheFolder caches and returns the encryption state of a directory, given the encryption header of its
// manifest. A nil header means unencrypted, unless the directory is already known to be encrypted.
func (s *Store) cacheFolder(manifest string, h *header) *folder {
	s.mu.Lock()
	defer s.mu.Unlock()
	if cached := s.folders[manifest]; h == nil && cached != nil && cached.manifest != nil {
		// We know that this directory is encrypted. A manifest that has lost its encryption header is just
		// damaged, so keep treating the directory as encrypted.
		return cached
	}
	f := &folder{manifest: h}
	s.folders[manifest] = f
	return f
}

// cachedHeader returns the cached encryption header of the given manifest file. It returns nil if none is
// cached or the header could not be decrypted.
func (s *Store) cachedHeader(manifest string) *header {
	s.mu.Lock()
	defer s.mu.Unlock()
	if f := s.folders[manifest]; f != nil && f.manifest != nil && f.manifest.fileKey != nil {
		return f.manifest
	}
	return nil
}

// evictFolder discards the cached encryption state of the epoch directory with the given manifest (epoch.json).
func (s *Store) evictFolder(manifest string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.folders, manifest)
}

// fetchHeader reads an object's age header and nonce. It also returns the object's attributes from the same
// response, because those from an earlier Stat or List may describe an older version.
func (s *Store) fetchHeader(ctx context.Context, key string) (_ *object, attrs store.Object, err error) {
	r, attrs, err := s.Store.Get(ctx, key, 0, maxHeader+nonceSize)
	if err != nil {
		return nil, attrs, err
	}
	defer func() { err = errors.Join(err, r.Close()) }()
	start, err := readPrefix(bufio.NewReader(r), attrs)
	return start, attrs, err
}

// unlock decrypts an object's encryption header. It returns nil if the object is not encrypted. The error wraps
// [store.ErrSealed] if no configured key can decrypt it, and [store.ErrDamaged] if the header is corrupt.
//
// If f is not nil, it describes the object's directory. An object that is not encrypted like the rest of that
// directory can then count as damaged too.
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

// Encrypted reports whether an epoch's directory is encrypted, judging by its manifest (epoch.json). The
// manifest argument is the key of that file.
func (s *Store) Encrypted(ctx context.Context, manifest string) (bool, error) {
	f, err := s.folderOf(ctx, manifest)
	return f != nil && f.manifest != nil, err
}

// The Current method reports whether the given manifest file is encrypted for exactly the public keys that s
// uses now. It returns false if the file is missing or cannot be decrypted.
func (s *Store) Current(ctx context.Context, manifest string) (bool, error) {
	f, err := s.folderOf(ctx, manifest)
	if err != nil || f == nil || f.manifest == nil || f.manifest.fileKey == nil {
		return false, err
	}
	return f.manifest.tag == s.keys.tag(f.manifest.fileKey), nil
}
