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

// manifestOf maps an object's name, which is its key in the store, to the name of its epoch's manifest:
// DATABASE/EPOCH/epoch.json. It returns "" for an object outside any epoch directory.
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

// folderOf returns how the named object's epoch directory is encrypted, which it learns from the directory's
// manifest file. It returns nil if the object is in no such directory, or if the manifest is missing or
// damaged. Callers must then inspect the object itself.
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
		// Try to decrypt the encryption header of this directory's manifest file. On failure, cache the raw
		// header anyway: listings need only its length, to compute plaintext sizes. A later Get reports the
		// decryption error.
		if h, err = s.unlock(o, manifest, nil); err != nil {
			h = &header{raw: o.raw}
		}
	}
	return s.cacheFolder(manifest, h), nil
}

// cacheFolder caches and returns the encryption state of a directory. h is the encryption header of the
// directory's manifest, or nil if the manifest has none.
//
// A nil h never overwrites a cached header. A manifest that has lost its header is damaged, and its directory
// is still encrypted.
func (s *Store) cacheFolder(manifest string, h *header) *folder {
	s.mu.Lock()
	defer s.mu.Unlock()
	if cached := s.folders[manifest]; h == nil && cached != nil && cached.manifest != nil {
		// A manifest without an encryption header normally means that its directory is unencrypted. But this
		// manifest had a header earlier, so it must be damaged. Keep treating the directory as encrypted.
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
// [store.ErrSealed] if no configured key can decrypt the header, and [store.ErrDamaged] if the header is
// corrupt.
//
// If f is not nil, it describes the object's directory, and two more cases yield ErrDamaged:
//   - The directory is encrypted, but the object is not.
//   - The configured keys decrypt the directory's manifest, but not the object.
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

// Store.Current reports whether the given manifest file is up to date with the configuration: it must be
// encrypted for exactly the configured public keys. The result is false if the file is missing or cannot be
// decrypted.
func (s *Store) Current(ctx context.Context, manifest string) (bool, error) {
	f, err := s.folderOf(ctx, manifest)
	if err != nil || f == nil || f.manifest == nil || f.manifest.fileKey == nil {
		return false, err
	}
	return f.manifest.tag == s.keys.tag(f.manifest.fileKey), nil
}
