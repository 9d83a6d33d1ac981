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

// folderOf returns the encryption state of the epoch directory that contains key. It returns nil if key is
// outside any epoch directory. It also returns nil if the directory's manifest is not cached and is
// missing, is empty or has a truncated age header. Such a manifest does not show whether the directory is
// encrypted, so callers must inspect each object.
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
		// Keep the manifest's age header even if it cannot be decrypted. Its length is enough to compute the
		// plaintext sizes of the directory's objects. A later Get of the manifest reports the decryption error.
		if h, err = s.unlock(o, manifest, nil); err != nil {
			h = &header{raw: o.raw}
		}
	}
	return s.cacheFolder(manifest, h), nil
}

// cacheFolder caches h as the age header of an epoch directory's manifest (epoch.json), and returns the
// directory's encryption state. A nil h means that the manifest has no age header, so the directory
// counts as unencrypted. However, a directory that is already cached as encrypted stays so.
func (s *Store) cacheFolder(manifest string, h *header) *folder {
	s.mu.Lock()
	defer s.mu.Unlock()
	if cached := s.folders[manifest]; h == nil && cached != nil && cached.manifest != nil {
		// This directory's manifest was encrypted when it was cached, but now has no encryption header. It must
		// have been truncated or overwritten. The segments in the directory are still encrypted, so keep the
		// cache entry.
		return cached
	}
	f := &folder{manifest: h}
	s.folders[manifest] = f
	return f
}

// cachedHeader returns the cached age header of an epoch directory's manifest (epoch.json). It returns nil if
// no header is cached or the header could not be decrypted.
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

// unlock decrypts an object's age header. It returns nil if the object is not encrypted. The error wraps
// [store.ErrSealed] if no private key fits, and [store.ErrDamaged] if the header fails verification.
//
// If f is not nil, it describes the object's directory, and two more cases count as damage:
//   - The directory is encrypted, but the object is not.
//   - No private key fits the object, although one fits the directory's manifest (epoch.json).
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

// Current reports whether an epoch's directory was encrypted for exactly the recipients (public keys) that s is
// configured with. It judges by the directory's manifest (epoch.json), and returns false if that file is
// missing, is not encrypted, or cannot be decrypted.
func (s *Store) Current(ctx context.Context, manifest string) (bool, error) {
	f, err := s.folderOf(ctx, manifest)
	if err != nil || f == nil || f.manifest == nil || f.manifest.fileKey == nil {
		return false, err
	}
	return f.manifest.tag == s.keys.tag(f.manifest.fileKey), nil
}
