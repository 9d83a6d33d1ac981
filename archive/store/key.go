package store

import (
	"fmt"
	"path"
	"strings"
)

// These size limits, in bytes, apply to every kind of store. S3 limits a key to 1024 bytes including the
// archive's prefix, and file systems limit each name in a path to 255.
const (
	MaxKey     = 512
	maxSegment = 200
	maxMeta    = 2 << 10
	// MaxReplace is the maximum size of the content passed to Replace.
	MaxReplace = 1 << 20
)

// CheckKey returns an error that wraps [ErrKey] if key is not a valid [Store] key.
func CheckKey(key string) error {
	if len(key) > MaxKey {
		return fmt.Errorf("%w: key of %d bytes exceeds the limit of %d", ErrKey, len(key), MaxKey)
	}
	for segment := range strings.SplitSeq(key, "/") {
		if segment == "" || segment == "." || segment == ".." || len(segment) > maxSegment ||
			strings.IndexFunc(segment, notInKey) >= 0 {
			return fmt.Errorf("%w: %q", ErrKey, key)
		}
	}
	return nil
}

// CheckKeys calls [CheckKey] for each key and returns the first error.
func CheckKeys(keys []string) error {
	for _, key := range keys {
		if err := CheckKey(key); err != nil {
			return err
		}
	}
	return nil
}

// CheckPrefix is like [CheckKey] for a key prefix, which may be empty or end in "/".
func CheckPrefix(prefix string) error {
	if prefix == "" {
		return nil
	}
	dir, last := path.Split(prefix)
	if dir != "" {
		if err := CheckKey(strings.TrimSuffix(dir, "/")); err != nil {
			return err
		}
	}
	if len(prefix) > MaxKey || strings.IndexFunc(last, notInKey) >= 0 {
		return fmt.Errorf("%w: prefix %q", ErrKey, prefix)
	}
	return nil
}

// CheckMeta returns an error that wraps [ErrKey] if m is not valid [Store] metadata.
func CheckMeta(m Meta) error {
	size := 0
	for k, v := range m {
		size += len(k) + len(v)
		badKeyChar := func(r rune) bool { return r != '-' && (r < '0' || r > '9') && (r < 'a' || r > 'z') }
		badValueChar := func(r rune) bool { return r < ' ' || r > '~' }
		// A value must not start or end with a space, because metadata is sent in HTTP headers, which drop such
		// spaces.
		if k == "" || strings.IndexFunc(k, badKeyChar) >= 0 || strings.IndexFunc(v, badValueChar) >= 0 || strings.TrimSpace(v) != v {
			return fmt.Errorf("%w: metadata %q=%q", ErrKey, k, v)
		}
	}
	if size > maxMeta {
		return fmt.Errorf("%w: metadata of %d bytes exceeds the limit of %d", ErrKey, size, maxMeta)
	}
	return nil
}

// CheckRange returns an error if offset is not valid for Get.
func CheckRange(offset int64) error {
	if offset < 0 {
		return fmt.Errorf("read from offset %d: %w", offset, ErrKey)
	}
	return nil
}

// CheckReplace returns an error if content is too large for Replace.
func CheckReplace(content []byte) error {
	if len(content) > MaxReplace {
		return fmt.Errorf("replacement of %d bytes exceeds the limit of %d: %w", len(content), MaxReplace, ErrKey)
	}
	return nil
}

func notInKey(r rune) bool {
	return r != '.' && r != '_' && r != '-' && (r < '0' || r > '9') && (r < 'A' || r > 'Z') && (r < 'a' || r > 'z')
}
