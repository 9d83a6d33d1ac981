package store

import (
	"fmt"
	"path"
	"strings"
)

// Bounds that every store keeps, so that what one takes, the others take too:
// S3 has keys of at most 1024 bytes with the prefix of the archive, file systems
// names of at most 255.
const (
	MaxKey     = 512
	maxSegment = 200
	maxMeta    = 2 << 10
	// MaxReplace bounds the content given to Replace.
	MaxReplace = 1 << 20
)

// CheckKey returns an error that wraps [ErrKey] unless key is one that a [Store]
// takes.
func CheckKey(key string) error {
	if len(key) > MaxKey {
		return fmt.Errorf("%w: %d bytes, at most %d", ErrKey, len(key), MaxKey)
	}
	for segment := range strings.SplitSeq(key, "/") {
		if segment == "" || segment == "." || segment == ".." || len(segment) > maxSegment ||
			strings.IndexFunc(segment, notInKey) >= 0 {
			return fmt.Errorf("%w: %q", ErrKey, key)
		}
	}
	return nil
}

// CheckKeys is [CheckKey] for each of several.
func CheckKeys(keys []string) error {
	for _, key := range keys {
		if err := CheckKey(key); err != nil {
			return err
		}
	}
	return nil
}

// CheckPrefix is [CheckKey] for the beginning of a key, which may be empty or end
// in a "/".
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

// CheckMeta returns an error that wraps [ErrKey] unless m is metadata that a
// [Store] takes.
func CheckMeta(m Meta) error {
	size := 0
	for k, v := range m {
		size += len(k) + len(v)
		lower := func(r rune) bool { return r != '-' && (r < '0' || r > '9') && (r < 'a' || r > 'z') }
		blank := func(r rune) bool { return r < ' ' || r > '~' }
		// A blank at either end would not survive an HTTP header.
		if k == "" || strings.IndexFunc(k, lower) >= 0 || strings.IndexFunc(v, blank) >= 0 || strings.TrimSpace(v) != v {
			return fmt.Errorf("%w: metadata %q=%q", ErrKey, k, v)
		}
	}
	if size > maxMeta {
		return fmt.Errorf("%w: %d bytes of metadata, at most %d", ErrKey, size, maxMeta)
	}
	return nil
}

// CheckRange returns an error unless Get can be asked for these bytes.
func CheckRange(offset int64) error {
	if offset < 0 {
		return fmt.Errorf("read from offset %d: %w", offset, ErrKey)
	}
	return nil
}

// CheckReplace returns an error unless Replace takes this content.
func CheckReplace(content []byte) error {
	if len(content) > MaxReplace {
		return fmt.Errorf("replace by %d bytes, at most %d: %w", len(content), MaxReplace, ErrKey)
	}
	return nil
}

func notInKey(r rune) bool {
	return r != '.' && r != '_' && r != '-' && (r < '0' || r > '9') && (r < 'A' || r > 'Z') && (r < 'a' || r > 'z')
}
