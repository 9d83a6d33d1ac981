// Package policy says how often an archive is written, and how long what is in it is kept.
package policy

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/archive/layout"
)

// Policy says how often what is written, and how long it is kept. The zero value
// of a field stands for its default.
type Policy struct {
	// Segment is how long after a commit that is not archived it is written.
	// Default 1s.
	Segment time.Duration
	// Compaction are the intervals at whose ends the segments of a level are
	// merged into one of the next, from level 1 on; they ascend. Default 30s, 5m, 1h.
	Compaction []time.Duration
	// Snapshot is how often the whole database is written, if it has changed.
	// Default 24h.
	Snapshot time.Duration
	// Retention is for how long back a database can be restored. Default 720h
	// (30 days).
	Retention time.Duration
	// Detail is for how long segments are kept that have been merged, by level
	// from 0 on; those of further levels for as long as Retention. Default 24h, 168h.
	Detail []time.Duration
	// Grace is how long after the decision something is deleted: longer than a
	// lease, and than a restore takes that has begun before. Default 10m.
	Grace time.Duration
	// Progress is how often the cluster is told what is archived. Default 10s.
	Progress time.Duration
	// SegmentBytes is after how many bytes of pages a segment ends early, so that a
	// backlog comes in parts. Default 64 MiB.
	SegmentBytes int64
	// Test is how often the newest state is restored for real, into nothing; negative:
	// never. Default 168h (a week).
	Test time.Duration
	// TestRate is how many bytes a second that reads at most. Default 10 MB.
	TestRate int64
}

// WithDefaults returns the policy with each field that is zero set to its default.
func (p Policy) WithDefaults() Policy {
	p.Segment = cmp.Or(p.Segment, time.Second)
	p.Snapshot = cmp.Or(p.Snapshot, 24*time.Hour)
	p.Retention = cmp.Or(p.Retention, 30*24*time.Hour)
	p.Grace = cmp.Or(p.Grace, 10*time.Minute)
	p.Progress = cmp.Or(p.Progress, 10*time.Second)
	p.Test = cmp.Or(p.Test, 7*24*time.Hour)
	if p.Compaction == nil {
		p.Compaction = []time.Duration{30 * time.Second, 5 * time.Minute, time.Hour}
	}
	if p.Detail == nil {
		p.Detail = []time.Duration{24 * time.Hour, 7 * 24 * time.Hour}
		p.Detail = p.Detail[:min(len(p.Detail), len(p.Compaction))]
	}
	p.SegmentBytes = cmp.Or(p.SegmentBytes, 64<<20)
	p.TestRate = cmp.Or(p.TestRate, 10_000_000)
	return p
}

// Validate tells what can't work in a policy with its defaults.
func (p Policy) Validate() error {
	var errs []error
	positive := func(what string, d time.Duration) {
		if d <= 0 {
			errs = append(errs, fmt.Errorf("%s %v: want more than 0", what, d))
		}
	}
	positive("archive interval", p.Segment)
	positive("archive snapshot interval", p.Snapshot)
	positive("archive retention", p.Retention)
	positive("archive grace", p.Grace)
	if p.TestRate < 0 {
		errs = append(errs, fmt.Errorf("archive test rate %d: want more than 0", p.TestRate))
	}
	if len(p.Compaction) >= int(layout.LevelSnapshot) {
		errs = append(errs, fmt.Errorf("archive compaction: %d levels: want at most %d", len(p.Compaction),
			layout.LevelSnapshot-1))
	}
	last := p.Segment
	for _, d := range p.Compaction {
		if d < last || d <= 0 {
			errs = append(errs,
				fmt.Errorf("archive compaction %v: want intervals that ascend, from the archive interval (%v) on", p.Compaction,
					p.Segment))
			break
		}
		last = d
	}
	if len(p.Detail) > len(p.Compaction) {
		errs = append(errs, fmt.Errorf("archive detail %v: want no more durations than there are levels to merge into (%d)",
			p.Detail, len(p.Compaction)))
	}
	for _, d := range p.Detail {
		positive("archive detail", d)
	}
	return errors.Join(errs...)
}

// SweepEvery is how often it is looked for what need not be kept any more.
func (p Policy) SweepEvery() time.Duration {
	least := p.Retention
	for _, d := range p.Detail {
		least = min(least, d)
	}
	return max(least/24, p.Segment)
}

// catchUp is how much faster than it was committed a backlog is archived at least.
const catchUp = 30

// Span is how far apart in time the commits of one segment may be where more than that waits: as they
// would have been had each been archived at once. Of commits that are so old that only merged segments
// are kept of them it is the interval of these. slow is how long the last segment took.
func (p Policy) Span(age, slow time.Duration) time.Duration {
	d := max(p.Segment, catchUp*slow)
	for l, detail := range p.Detail {
		if age > detail {
			d = max(d, p.Compaction[l])
		}
	}
	return d
}

// Levels is how many levels of segments there are, the raw one included.
func (p Policy) Levels() int { return 1 + len(p.Compaction) }
