package reconcile

import (
	"math/rand/v2"
	"os"
	"strconv"
	"testing"

	"github.com/lsnode/lsnode/cluster/sim/simtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// TestTable checks that Classify, Decide and DecidePrimary return the expected result for each kind of file
// in the table in the package comment.
func TestTable(t *testing.T) {
	copied := Observation{Quiescent: true, Readable: true, Fenced: true, MatchesRecord: true}
	with := func(o Observation, change func(*Observation)) Observation { change(&o); return o }
	written := with(copied, func(o *Observation) { o.MaybeDirty, o.HadFullLog, o.CountersPlausible = true, true, true })
	onTop := with(written, func(o *Observation) { o.WALContinues, o.CapturedIntact, o.ExtraCommits = true, true, true })
	for _, row := range []struct {
		name                    string
		o                       Observation
		is                      Relation
		follower, primary, sole Action
	}{
		{"nothing", with(copied, func(o *Observation) { o.Path = NoFile }), Absent, CreatePlaceholder, StepDown, Capture},
		{"a held place", with(copied, func(o *Observation) { o.Path = Placeholder }), Absent, Fetch, StepDown, Capture},
		{"another file", with(copied, func(o *Observation) { o.Path = OtherFile }), Damaged, CloseReplaced, StepDown, Capture},
		{"somebody is changing it", with(written, func(o *Observation) { o.Quiescent = false }), Other, Wait, StepDown, Capture},
		{"no database", with(written, func(o *Observation) { o.Readable = false }), Unreadable, MoveAside, StepDown, ReportDamage},
		{"what the log ends with", with(copied, func(o *Observation) { o.Content = AtLogEnd }), Equal, Proceed, Proceed, Proceed},
		{"the same, written to", with(written, func(o *Observation) { o.Content = AtLogEnd }), Equal, MarkClean, Proceed, Proceed},
		{"an earlier state", with(written, func(o *Observation) { o.Content = EarlierState }), Behind, MarkClean, StepDown, Capture},
		{"an earlier state of a copy", with(copied, func(o *Observation) { o.Content = EarlierState }), Behind, Repair, StepDown, Capture},
		{"commits on top", onTop, Ahead, Quarantine, Capture, Capture},
		{"commits on top of a candidate's", with(onTop, func(o *Observation) { o.Promoting = true }), Ahead, Proceed, Capture, Capture},
		{"a page is wrong", with(onTop, func(o *Observation) { o.CapturedIntact, o.ExtraCommits, o.Content = false, false, FewPagesDiffer }), Damaged, Quarantine, HandOver, ReportDamage},
		{"a page of a copy is wrong", with(copied, func(o *Observation) { o.Content = FewPagesDiffer }), Damaged, Repair, HandOver, ReportDamage},
		{"commits on top of a wrong page", with(onTop, func(o *Observation) { o.CapturedIntact = false }), Other, Quarantine, StepDown, Capture},
		{"released, and the WAL gone", with(written, func(o *Observation) { o.Released, o.Promoting = true, true }), Ahead, Proceed, Capture, Capture},
		{"the WAL gone", with(written, func(o *Observation) { o.Promoting = true }), Other, Quarantine, StepDown, Capture},
		{"the WAL gone, and nobody has a copy", with(written, func(o *Observation) { o.Promoting, o.OnlyReplica = true, true }), Ahead, Proceed, Capture, Capture},
		{"a few pages differ, the WAL is gone, and no other replica", with(written, func(o *Observation) { o.Promoting, o.OnlyReplica, o.Content = true, true, FewPagesDiffer }), Other, Proceed, StepDown, Capture},
		{"a damaged only replica", with(onTop, func(o *Observation) {
			o.CapturedIntact, o.ExtraCommits, o.Content, o.Promoting, o.OnlyReplica = false, false, FewPagesDiffer, true, true
		}), Damaged, Proceed, HandOver, ReportDamage},
		{"an intact replica that the primary rejects", with(copied, func(o *Observation) { o.Content, o.Mismatch = AtLogEnd, true }), Equal, Repair, Proceed, Proceed},
		{"an application's file", with(copied, func(o *Observation) { o.Fenced = false }), Other, MarkDirty, StepDown, Capture},
		{"the same, recorded", with(written, func(o *Observation) { o.Fenced = false }), Other, Fence, StepDown, Capture},
		{"another host's copy", with(copied, func(o *Observation) { o.MatchesRecord = false }), Other, Quarantine, StepDown, Capture},
		{"a copy with a tail off the line", with(copied, func(o *Observation) { o.DivergedTail, o.Content = true, AtLogEnd }), Equal, Quarantine, Proceed, Proceed},
	} {
		if is := Classify(row.o); is != row.is {
			t.Errorf("%s: it is %v, not %v", row.name, is, row.is)
		}
		if a := Decide(row.o); a != row.follower {
			t.Errorf("%s: a follower is to %v, not to %v", row.name, a, row.follower)
		}
		if a := DecidePrimary(row.o, false); a != row.primary {
			t.Errorf("%s: a primary is to %v, not to %v", row.name, a, row.primary)
		}
		if a := DecidePrimary(row.o, true); a != row.sole {
			t.Errorf("%s: a single voter is to %v, not to %v", row.name, a, row.sole)
		}
	}
}

type random struct{ *rand.Rand }

func (r random) pick(n int) int { return r.IntN(n) }

// randomSchedule runs one simulation (a schedule): a random sequence of node steps and external events,
// determined by seed.
func randomSchedule(seed uint64, r *rules, trace func(string)) *world {
	c := random{rand.New(rand.NewPCG(seed, 11))}
	w := newWorld(r, c, seed%3 == 0, trace)
	w.begin()
	return w.runRandom(c)
}

// runRandom runs random node steps and external events. It then stops the events and checks that the
// cluster recovers.
func (w *world) runRandom(c random) *world {
	length, often := 20+c.IntN(120), 2+c.IntN(8)
	favourite := c.IntN(3) // This node gets more of the external events than the others.
	for range length {
		if w.violation != "" || w.over {
			return w
		}
		id := c.IntN(3)
		if c.IntN(often) > 0 {
			w.turnOf(w.nodes[id])
			continue
		}
		if c.IntN(2) == 0 {
			id = favourite
		}
		e := c.IntN(len(w.events))
		if c.IntN(3) == 0 {
			if e = c.IntN(busy); w.primary >= 0 && c.IntN(2) == 0 {
				id = w.primary
			}
		}
		w.happen(e, id)
	}
	if w.violation == "" {
		w.settle()
	}
	return w
}

// logSchedule reruns the simulation for a seed and logs each step.
func logSchedule(t *testing.T, seed uint64, r *rules) {
	t.Helper()
	randomSchedule(seed, r, func(line string) { t.Log(line) })
}

// TestNoViolation runs random simulations that mix operator actions, application commits, crashes and disk
// faults. lsnode's own steps must not lose a commit or replicate content from another database. Readers must
// not see a mixture of states. After the faults stop, every surviving node must recover, unless no node can
// rebuild the database.
//
// One known limitation is tolerated: a primary cannot always detect that an operator has replaced or overwritten
// its file. If it replicates such a file, the simulation ends early without a violation.
func TestNoViolation(t *testing.T) {
	testenv.Extended(t, "is slow")
	if total := tryMany(t, randomSchedule, 10_000, 3_000_000); total.terms < total.schedules {
		t.Errorf("there were few terms: %+v", total)
	}
}

// tryMany runs one simulation per seed and fails at the first violated invariant. The two counts are the
// number of seeds for a normal run and for a run with -sim.all.
func tryMany(t *testing.T, schedule func(uint64, *rules, func(string)) *world, short, many int) counts {
	t.Helper()
	var total counts
	for _, seed := range simtest.Seeds(t, simtest.Counts{Default: short, Extended: short, All: many}) {
		w := schedule(seed, &rules{}, nil)
		if total.add(w.counts); w.violation != "" {
			schedule(seed, &rules{}, func(line string) { t.Log(line) })
			t.Fatalf("seed %d: %s", seed, w.violation)
		}
	}
	t.Logf("%+v", total)
	if total.captured == 0 || total.kept == 0 || total.terms == 0 {
		t.Errorf("little has happened: %+v", total)
	}
	return total
}

// TestTell is a debugging aid: it logs each step of the simulation whose seed is in LSNODE_SEED.
func TestTell(t *testing.T) {
	seed, err := strconv.ParseUint(os.Getenv("LSNODE_SEED"), 10, 64)
	if err != nil {
		t.Skip("LSNODE_SEED names a schedule to be told")
	}
	logSchedule(t, seed, &rules{})
}
