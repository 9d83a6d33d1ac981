package retention

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
	"time"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/store"
)

// version is the format version of the record.
const version = 1

// ErrUnreadable means that the record exists, but is corrupt or encrypted to a removed key.
var ErrUnreadable = errors.New("the record is corrupt or cannot be decrypted")

// file is the stored form of a record. A changed digit would delete history, so the record has a checksum.
type file struct {
	Version int             `json:"version"`
	Record  json.RawMessage `json:"record"`
	Sum     uint32          `json:"crc32c"` // of Record in compact form
}

func checksum(compact []byte) uint32 {
	return crc32.Checksum(compact, crc32.MakeTable(crc32.Castagnoli))
}

// Read returns a destination's record, and the object version to pass to [Write]. Both are zero if there is no
// record. The error wraps [ErrUnreadable], or [layout.ErrVersion] if a newer binary wrote the record.
func Read(ctx context.Context, s store.Store) (_ Record, objectVersion string, err error) {
	var text []byte
	body, o, err := s.Get(ctx, layout.RetentionKey, 0, -1)
	if errors.Is(err, store.ErrNotFound) {
		return Record{}, "", nil
	}
	if err == nil {
		text, err = io.ReadAll(io.LimitReader(body, store.MaxReplace))
		err = errors.Join(err, body.Close())
	}
	var r Record
	if err == nil {
		r, err = decode(text)
	} else if errors.Is(err, store.ErrSealed) || errors.Is(err, store.ErrDamaged) {
		err = ErrUnreadable
	}
	if err != nil {
		return Record{}, o.Version, fmt.Errorf("read %s: %w", layout.RetentionKey, err)
	}
	return r, o.Version, nil
}

func decode(text []byte) (r Record, err error) {
	var f file
	if err := json.Unmarshal(text, &f); f.Version > version {
		return r, fmt.Errorf("%w: found version %d, this binary supports %d; upgrade this node", layout.ErrVersion,
			f.Version, version)
	} else if err != nil {
		return r, ErrUnreadable
	}
	var compact bytes.Buffer
	if json.Compact(&compact, f.Record) != nil || checksum(compact.Bytes()) != f.Sum ||
		json.Unmarshal(f.Record, &r) != nil || slices.Contains(r.Periods[:], 0) {
		return Record{}, ErrUnreadable
	}
	return r, nil
}

// Write stores the record by compare-and-swap, and returns the new object version.
func Write(ctx context.Context, s store.Store, r Record, objectVersion string) (string, error) {
	compact, err := json.Marshal(r)
	var text []byte
	if err == nil {
		text, err = json.MarshalIndent(file{version, compact, checksum(compact)}, "", "  ")
	}
	if err == nil {
		objectVersion, err = s.Replace(ctx, layout.RetentionKey, objectVersion, append(text, '\n'), nil)
	}
	if err != nil {
		return "", fmt.Errorf("write %s: %w", layout.RetentionKey, err)
	}
	return objectVersion, nil
}

// storedPeriods is the JSON form of [Periods], with durations such as "720h0m0s".
type storedPeriods struct {
	Retention duration   `json:"retention,omitzero"`
	Detail    []duration `json:"detail,omitzero"`
}

// MarshalJSON implements [json.Marshaler].
func (p Periods) MarshalJSON() ([]byte, error) {
	return json.Marshal(storedPeriods{duration(p.Retention()), convert[duration](p.Detail())})
}

// UnmarshalJSON implements [json.Unmarshaler].
func (p *Periods) UnmarshalJSON(text []byte) error {
	var s storedPeriods
	err := json.Unmarshal(text, &s)
	*p = PeriodsOf(time.Duration(s.Retention), convert[time.Duration](s.Detail))
	return err
}

// convert converts each element, and preserves the difference between nil and an empty slice.
func convert[To, From ~int64](from []From) []To {
	if from == nil {
		return nil
	}
	to := make([]To, len(from))
	for i, d := range from {
		to[i] = To(d)
	}
	return to
}

type duration time.Duration

// MarshalText implements [encoding.TextMarshaler].
func (d duration) MarshalText() ([]byte, error) { return []byte(time.Duration(d).String()), nil }

// UnmarshalText implements [encoding.TextUnmarshaler].
func (d *duration) UnmarshalText(text []byte) error {
	parsed, err := time.ParseDuration(string(text))
	*d = duration(parsed)
	return err
}
