package layout

import (
	"context"
	"fmt"
	"path"
	"time"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/walstream"
)

// Levels returns all valid levels in ascending order.
func Levels() []Level {
	var all []Level
	for l := LevelRaw; l <= LevelSnapshot; l++ {
		all = append(all, l)
	}
	return all
}

// Listed is a segment with its modification time in the store.
type Listed struct {
	Segment
	Written time.Time
}

// List returns the segments of a level that start after the given transaction, in order. It skips objects
// whose names are not segment names.
func (f Folder) List(ctx context.Context, s store.Store, l Level, after walstream.TXID) ([]Listed, error) {
	var all []Listed
	from := ""
	if after > 0 {
		from = f.Level(l) + (after + 1).String()
	}
	for o, err := range s.List(ctx, f.Level(l), from, true) {
		if err != nil {
			return nil, fmt.Errorf("list %s: %w", f.Level(l), err)
		}
		if segment, err := ParseName(l, path.Base(o.Key)); err == nil {
			all = append(all, Listed{Segment: segment, Written: o.Modified})
		}
	}
	return all, nil
}
