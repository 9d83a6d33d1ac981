package reconcile

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/lsnode/lsnode/cluster/sim/simtest"
)

// disagreement is an event that truncates a WAL while its index stays in use. Frames that were not
// checkpointed are lost. Applications can continue to commit, but lsnode cannot commit the fence mark.
var disagreement = event{"WAL and index disagree", byOperator(func(w *world, n *node) bool {
	if !n.up || n.open == nothing || n.open != n.atPath || w.wals[n.atPath.wal].disagrees {
		return false
	}
	l := &w.wals[n.atPath.wal]
	l.cut(l.copied)
	l.disagrees = true
	return true
})}

// randomScheduleWithDisagreement is randomSchedule plus the disagreement event. It is a separate kind of
// schedule so that the seeds recorded for the other kinds stay valid.
func randomScheduleWithDisagreement(seed uint64, r *rules, trace func(string)) *world {
	c := random{rand.New(rand.NewPCG(seed, 13))}
	w := newWorld(r, c, seed%3 == 0, trace)
	w.events = slices.Concat(events, slices.Repeat([]event{disagreement}, 4))
	w.begin()
	return w.runRandom(c)
}

// revoke fences a WAL to which the mark cannot be committed.
func (w *world) revoke(wal int) {
	w.wals[wal].fenced, w.wals[wal].revoked = true, !w.rules.noRevoke
}

// closeDisagreeing is closeReplaced for a file that is still at its path but whose WAL disagrees with its
// index. Each call performs one step, so a crash can follow any of them.
func (w *world) closeDisagreeing(n *node) {
	c, _ := w.viewOf(n.open)
	switch {
	case !w.wals[n.open.wal].fenced:
		w.revoke(n.open.wal)
	case n.lastQuarantined != c:
		n.quarantine = append(n.quarantine, c)
		n.lastQuarantined = c
	case !n.rec.maybeDirty || n.rec.file != n.open.file:
		n.rec = w.recordOf(n, true)
	default:
		w.files[n.open.file].fenced = true
		n.atPath.wal, n.open = none, nothing
	}
}

// No application commits after its node or guard has fenced, even if WAL and index disagree, and all other invariants
// of TestNoViolation hold.
func TestWALAndIndexDisagree(t *testing.T) {
	tryMany(t, randomScheduleWithDisagreement, 3_000, 1_000_000)
}

func TestRevokingIsNeeded(t *testing.T) {
	simtest.Needed(t, 69, search, func(seed uint64) string {
		return randomScheduleWithDisagreement(seed, &rules{noRevoke: true}, nil).violation
	})
}
