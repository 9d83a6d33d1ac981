package azure

import (
	"strings"

	"github.com/lsnode/lsnode/archive/store"
)

// encodeMetaKey converts a metadata key to a C# identifier, as the service requires. It replaces "-" with
// "_", and prepends "_" if the key does not start with a letter.
//
//	litestream-timestamp ─▶ litestream_timestamp
//	1-a                  ─▶ _1_a
func encodeMetaKey(key string) string {
	name := strings.ReplaceAll(key, "-", "_")
	if name[0] < 'a' {
		return "_" + name
	}
	return name
}

// decodeMetaKey is the inverse of encodeMetaKey. It converts the name to lower case, because metadata names
// travel as HTTP header names, whose case can change.
func decodeMetaKey(name string) string {
	return strings.ReplaceAll(strings.TrimPrefix(strings.ToLower(name), "_"), "_", "-")
}

func encodeMeta(meta store.Meta) map[string]*string {
	m := make(map[string]*string, len(meta))
	for key, value := range meta {
		m[encodeMetaKey(key)] = &value
	}
	return m
}

func decodeMeta(m map[string]*string) store.Meta {
	meta := make(store.Meta, len(m))
	for name, value := range m {
		meta[decodeMetaKey(name)] = deref(value)
	}
	return meta
}

// deref returns *p, or the zero value if p is nil.
func deref[T any](p *T) T {
	if p == nil {
		return *new(T)
	}
	return *p
}
