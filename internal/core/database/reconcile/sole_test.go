package reconcile

import (
	"math/rand/v2"
	"testing"
)

// The sole type models a one-voter cluster, whose database always stays writable.
type sole struct {
	file, log content
	// This field holds the versions of the database that the node has replicated so far. The simulation uses
	// them as old backups.
	before    []content
	images    int32
	rotten    uint8 // bit set of pages that changed without a commit
	committed uint8 // bit set of pages changed by commits that are not logged yet
	// This flag is set once an application's commit has modified a page that was already corrupt. lsnode can
	// then no longer tell the corruption from the commit's own changes.
	built    bool
	replaced bool // the file was replaced with an old backup or another database
}

func (s *sole) image() int32 { s.images++; return s.images }

// The happen method simulates one random event. An application commits, the disk corrupts a page, or the
// database file is replaced with an older copy or another database.
func (s *sole) happen(c chooser) {
	page := c.pick(pageCount)
	switch c.pick(6) {
	default:
		s.built = s.built || s.rotten&(1<<page) != 0
		s.file[page] = s.image()
		s.committed |= 1 << page
	case 0:
		if page > 0 && s.committed == 0 && !s.replaced {
			s.file[page] = s.image()
			s.rotten |= 1 << page
		}
	case 1:
		s.file = s.before[c.pick(len(s.before))]
		s.replaced = true
	case 2:
		s.file = content{s.image(), s.image(), s.image()}
		s.replaced = true
	}
}

// This method simulates one check of the primary's database file. It performs and returns the action that
// [DecidePrimary] chooses. For the [Capture] action, it copies all pages to the transaction log. For the
// [ReportDamage] action, it copies only committed pages, to keep corrupt pages out.
func (s *sole) capture() Action {
	o := Observation{Quiescent: true, Readable: true, MaybeDirty: true, MatchesRecord: true, WALContinues: true, ExtraCommits: s.built}
	switch {
	case s.replaced:
		o.Path = OtherFile
	case s.rotten != 0:
		o.Content = FewPagesDiffer
	case s.committed == 0:
		o.Content = AtLogEnd
	default:
		o.CapturedIntact, o.ExtraCommits = true, true
	}
	a := DecidePrimary(o, true)
	for page := range pageCount {
		if bit := uint8(1) << page; a == Capture || a == ReportDamage && s.committed&bit != 0 {
			s.log[page] = s.file[page]
		}
	}
	if s.committed = 0; a == Capture {
		s.rotten, s.built, s.replaced = 0, false, false
	}
	s.before = append(s.before, s.log)
	return a
}

// TestSingleVoter checks two rules for the primary of a one-voter cluster:
//   - It never steps down, even if its database is replaced with an older copy.
//   - If it reports corrupt pages, it keeps them out of its transaction log.
func TestSingleVoter(t *testing.T) {
	for seed := range uint64(5000) {
		c := random{rand.New(rand.NewPCG(seed, 7))}
		s := &sole{file: content{1, 2, 3}, log: content{1, 2, 3}, before: []content{{1, 2, 3}}, images: 3}
		for range 40 {
			if s.happen(c); c.pick(2) == 0 {
				continue
			}
			wrong, log := s.rotten, s.log
			a := s.capture()
			if a == StepDown || a == HandOver {
				t.Fatalf("seed %d: it is to %v", seed, a)
			}
			if left := differing(s.file, s.log); left&^s.rotten != 0 {
				t.Fatalf("seed %d: the file has %v, and the log %v after it was to %v", seed, s.file, s.log, a)
			}
			if a == ReportDamage && differing(log, s.log)&wrong != 0 {
				t.Fatalf("seed %d: a page that has rotted is captured: %v", seed, s.log)
			}
		}
	}
}
