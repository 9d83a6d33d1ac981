package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/ltxfile"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pagesum"
)

// Checked is the result of [Source.Check].
type Checked struct {
	Database string `json:"database"`
	Objects  int    `json:"objects"` // number of objects checked
	Bytes    int64  `json:"bytes"`
	// Problems lists what the check found. Any problem that can break a restore is listed before the others.
	Problems []Problem `json:"problems"`
	Strays   []string  `json:"strays,omitempty"`
	// Incarnation is as in [Listing].
	Incarnation walstream.TXID `json:"incarnation,omitzero"`
}

// Problem describes one defect in an archive.
type Problem struct {
	Err error `json:"-"`
	// The Unread field is true if the problem is in data that a restore of the current timeline never reads.
	// Such data normally holds commits that the cluster has discarded.
	Unread bool   `json:"unread"`
	Text   string `json:"error"`
}

// Check verifies the database's archive. It reads every segment and snapshot in full, several at a time as the
// parallelism argument allows. The result lists damaged objects and manifests, gaps, and inconsistencies
// between objects. An error means that the check could not be completed.
func (s *Source) Check(ctx context.Context, parallelism int, progress func(Progress)) (*Checked, error) {
	all, err := s.survey(ctx)
	// The newest epoch's manifest is missing or damaged. Report that as the only problem.
	if errors.Is(err, ErrMissing) || errors.Is(err, ErrDamaged) {
		return &Checked{Database: s.database, Incarnation: s.id, Problems: []Problem{{Err: err, Text: err.Error()}}}, nil
	}
	if err != nil {
		return nil, fmt.Errorf("check %s: %w", s.database, err)
	}
	c := &checker{source: s, progress: progress, posts: map[walstream.TXID]Step{}, contents: map[Step]layout.Contents{},
		pageSizes: map[Step]uint32{}}
	c.checked = Checked{Database: s.database, Incarnation: s.id, Problems: []Problem{}}
	var steps []checkStep
	chain := all.chain
	for i, f := range slices.Concat(chain, all.others) {
		for _, o := range f.Objects {
			steps = append(steps, checkStep{Step{f, o}, i >= len(chain) || o.Max > chain.limit(i)})
		}
		c.checked.Strays = append(c.checked.Strays, f.Strays...)
	}
	if err := c.readAll(ctx, steps, Options{Parallelism: parallelism}.withDefaults().Parallelism); err != nil {
		return nil, fmt.Errorf("check %s: %w", s.database, err)
	}
	if len(c.vanished) > 0 {
		if all, err = s.survey(ctx); err != nil {
			return nil, fmt.Errorf("check %s: repeat listing after objects were deleted: %w", s.database, err)
		}
	}
	c.checkCompleteness(all)
	c.compare(chain, steps)
	c.comparePageSizes(steps)
	slices.SortStableFunc(c.checked.Problems, func(a, b Problem) int {
		if a.Unread != b.Unread {
			if a.Unread {
				return 1
			}
			return -1
		}
		return cmp.Compare(a.Text, b.Text)
	})
	return &c.checked, nil
}

type checkStep struct {
	Step
	unread bool
}

// vanished is an object that was listed but was missing when it was read.
type vanished struct {
	checkStep
	err error
}

type checker struct {
	source   *Source
	progress func(Progress)
	// This map holds archived objects of the current timeline, keyed by their last TXID. It is used to check
	// that each object's starting database checksum equals the ending checksum of the object before it.
	posts map[walstream.TXID]Step

	mu        sync.Mutex
	checked   Checked
	vanished  []vanished // guarded by mu
	done      Progress
	contents  map[Step]layout.Contents // metadata of the intact objects
	pageSizes map[Step]uint32          // of the intact objects
}

// addProblems records each non-nil error as a problem.
func (c *checker) addProblems(unread bool, errs ...error) {
	for _, err := range errs {
		if err != nil {
			c.checked.Problems = append(c.checked.Problems, Problem{Err: err, Unread: unread, Text: err.Error()})
		}
	}
}

// checkCompleteness records a problem for each folder or object that is missing from the archive.
//
// c.vanished holds objects that were listed but then not found on reading. They may simply have expired in
// between. If there are any, the caller must pass a fresh listing. An object that is absent from that listing
// too is not reported as unreadable.
func (c *checker) checkCompleteness(all *survey) {
	c.addProblems(false, all.lost)
	c.addProblems(false, all.chain.gaps()...)
	c.addProblems(true, all.errs...)
	listed := map[string]bool{}
	for i, f := range append(slices.Clone(all.chain), all.others...) {
		if i < len(all.chain) {
			for _, hole := range f.holes() {
				c.addProblems(false, hole)
			}
		}
		for _, o := range f.Objects {
			listed[Step{f, o}.Key()] = true
		}
	}
	for _, v := range c.vanished {
		if listed[v.Key()] {
			c.addProblems(v.unread, v.err)
		}
	}
}

// readAll reads and verifies all objects in parallel.
func (c *checker) readAll(ctx context.Context, steps []checkStep, parallelism int) error {
	for _, s := range steps {
		c.done.AllObjects++
		c.done.AllBytes += s.Size
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(parallelism)
	for _, s := range steps {
		g.Go(func() error {
			if ctx.Err() != nil {
				return ctx.Err()
			}
			contents, pageSize, err := c.read(ctx, s.Step)
			if err != nil && !errors.Is(err, ErrDamaged) && !errors.Is(err, ErrMissing) {
				return err
			}
			c.mu.Lock()
			defer c.mu.Unlock()
			if errors.Is(err, ErrMissing) {
				c.vanished = append(c.vanished, vanished{s, err})
			} else {
				c.addProblems(s.unread, err)
			}
			if err == nil {
				c.contents[s.Step], c.pageSizes[s.Step] = contents, pageSize
			}
			c.checked.Objects++
			c.checked.Bytes += s.Size
			c.done.Objects, c.done.Bytes = c.checked.Objects, c.checked.Bytes
			if c.progress != nil {
				c.progress(c.done)
			}
			return nil
		})
	}
	return g.Wait()
}

// read reads an entire archived object and verifies it against its name and metadata. For a snapshot, it also
// computes the database checksum and compares it with the metadata, if the metadata has one.
func (c *checker) read(ctx context.Context, step Step) (_ layout.Contents, pageSize uint32, _ error) {
	sum, pages := walstream.ChecksumFlag, uint32(0)
	contents, err := ReadStep(ctx, c.source.store, step, func(f *ltxfile.Reader) error {
		pageSize = f.Header().PageSize
		for page := make([]byte, pageSize); ; pages++ {
			no, err := f.Next(page)
			if errors.Is(err, io.EOF) {
				return nil
			}
			if err != nil {
				return err
			}
			if step.Min == 1 {
				sum = sum.XOR(pagesum.Page(no, page))
			}
		}
	})
	if err == nil && contents.Recorded() && step.Min == 1 && sum != contents.Post {
		err = objectError(step, fmt.Errorf("%w: its %d pages have checksum %s, but its metadata records %s", ltxfile.ErrCorrupt,
			pages,
			sum, contents.Post))
	}
	if err != nil {
		return layout.Contents{}, 0, err
	}
	return contents, pageSize, nil
}

// comparePageSizes checks that each intact segment of the current timeline has the page size of the object before it.
func (c *checker) comparePageSizes(steps []checkStep) {
	steps = slices.DeleteFunc(slices.Clone(steps), func(s checkStep) bool { return s.unread || c.pageSizes[s.Step] == 0 })
	ends := map[walstream.TXID]Step{}
	for _, s := range steps {
		ends[s.Max] = s.Step
	}
	for _, s := range steps {
		if before, ok := ends[s.Min-1]; ok {
			c.addProblems(false, samePageSize(before, c.pageSizes[before], s.Step, c.pageSizes[s.Step]))
		}
	}
}

// The compare method checks that the archive records one consistent database checksum for each transaction. For
// example, a segment must start with the checksum at which the previous one ended. Abandoned timelines are
// skipped.
func (c *checker) compare(chain Chain, steps []checkStep) {
	post := func(s Step) walstream.Checksum { return c.contents[s].Post }
	for _, s := range steps {
		if s.unread || !c.contents[s.Step].Recorded() {
			continue
		}
		if other, ok := c.posts[s.Max]; ok && post(other) != post(s.Step) {
			c.addProblems(false, fmt.Errorf("%w: %s ends with checksum %s, but %s ends the same transaction with %s", ErrDamaged,
				s.Key(), post(s.Step),
				other.Key(), post(other)))
		}
		c.posts[s.Max] = s.Step
	}
	for _, s := range steps {
		contents, good := c.contents[s.Step]
		before, ok := c.posts[s.Min-1]
		if s.unread || !good || !ok || s.Min == 1 {
			continue
		}
		c.addProblems(false, adjacent(before, c.contents[before], s.Step, contents))
	}
	for _, f := range chain {
		m := f.Manifest
		if before, ok := c.posts[m.Branch]; ok && m.BranchChecksum != 0 && post(before) != m.BranchChecksum {
			c.addProblems(false, fmt.Errorf("%w: %s branches from checksum %s, but %s ends with %s", ErrDamaged,
				f.Folder.Manifest(),
				m.BranchChecksum, before.Key(), post(before)))
		}
	}
}
