package filelayout

import (
	"encoding/json"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/archive/store"
)

// MaxMeta is the read limit for a metadata file. It is enough for any valid metadata encoded as JSON.
const MaxMeta = 64 << 10

// EncodeMeta returns the content of the metadata file for meta.
func EncodeMeta(meta store.Meta) ([]byte, error) {
	b, err := json.Marshal(meta)
	if err != nil {
		return nil, fmt.Errorf("encode metadata: %w", err)
	}
	return append(b, '\n'), nil
}

// DecodeMeta parses and validates the output of [EncodeMeta].
func DecodeMeta(b []byte) (store.Meta, error) {
	var meta store.Meta
	if err := json.Unmarshal(b, &meta); err != nil {
		return nil, err
	}
	return meta, store.CheckMeta(meta)
}

// ModTime returns the modification time for an object's file. As in Litestream, this is the timestamp in the
// object's metadata. Without a valid timestamp, ModTime returns the now argument.
func ModTime(meta store.Meta, now time.Time) time.Time {
	if t, err := time.Parse(time.RFC3339Nano, meta[store.MetaTime]); err == nil {
		return t
	}
	return now
}
