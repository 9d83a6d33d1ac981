package reconcile

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/lsnode/lsnode/cluster/sim/simtest"
)

// disagreement truncates a WAL while its index stays in use. Frames that were not checkpointed are lost. Applications
// can continue to commit, but lsnode cannot append its mark.
var disagreement = event{"WAL and index disagree", people(func(w *world, n *node) bool {
	if !n.up || n.has == nothing || n.has != n.at || w.wals[n.at.wal].disagrees {
		return false
	}
	l := &w.wals[n.at.wal]
	l.cut(l.copied)
	l.disagrees = true
	return true
})}

// randomScheduleWithDisagreement is randomSchedule plus the disagreement event. It is a separate kind of
// schedule so that the seeds recorded for the other kinds stay valid.
func chanceOfDisagreement(seed uint64, r *rules, story func(string)) *world {
	c := random{rand.New(rand.NewPCG(seed, 13))}
	w := newWorld(r, c, seed%3 == 0, story)
	w.events = slices.Concat(events, slices.Repeat([]event{disagreement}, 4))
	w.begin()
	return w.draw(c)
}

// revoke fences a WAL to which the mark cannot be committed.
func (w *world) revoke(wal int) {
	w.wals[wal].fenced, w.wals[wal].revoked = true, !w.rules.noRevoke
}

// closeDisagreeing is closeReplaced for a file that is still at its path but whose WAL disagrees with its
// index. Each call performs one step, so a crash can follow any of them.
func (w *world) leaveDisagreeing(n *node) {
	c, _ := w.viewOf(n.has)
	switch {
	case !w.wals[n.has.wal].fenced:
		w.revoke(n.has.wal)
	case n.kept != c:
		n.quarantine = append(n.quarantine, c)
		n.kept = c
	case !n.rec.open || n.rec.file != n.has.file:
		n.rec = w.recordOf(n, true)
	default:
		w.files[n.has.file].closed = true
		n.at.wal, n.has = none, nothing
	}
}

// No application commits after its node or guard has fenced, even if WAL and index disagree, and all other invariants
// of TestNoViolation hold.
func TestWALAndIndexDisagree(t *testing.T) { tryMany(t, chanceOfDisagreement, 3_000, 1_000_000) }

func TestRevokingIsNeeded(t *testing.T) {
	simtest.Needed(t, 69, search, func(seed uint64) string {
		return chanceOfDisagreement(seed, &rules{noRevoke: true}, nil).violation
	})
}
