package reconcile

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/lsnode/lsnode/cluster/sim/simtest"
)

// The disagreement event truncates a WAL that is in use, losing its uncheckpointed frames. lsnode normally
// stops writers with a commit, so this event tests its fallback.
var disagreement = event{"WAL and index disagree", byOperator(func(w *world, n *node) bool {
	if !n.up || n.open == nothing || n.open != n.atPath || w.wals[n.atPath.wal].disagrees {
		return false
	}
	l := &w.wals[n.atPath.wal]
	l.cut(l.copied)
	l.disagrees = true
	return true
})}

// randomScheduleWithDisagreement runs a random simulation that may also truncate a WAL in use. Adding that
// event to randomSchedule would change the outcome of seeds that other tests hard-code.
func randomScheduleWithDisagreement(seed uint64, r *rules, trace func(string)) *world {
	c := random{rand.New(rand.NewPCG(seed, 13))}
	w := newWorld(r, c, seed%3 == 0, trace)
	w.events = slices.Concat(events, slices.Repeat([]event{disagreement}, 4))
	w.begin()
	return w.runRandom(c)
}

// revoke locks all connections out of a WAL by making its wal-index unusable. It is the fallback when lsnode
// cannot commit the header change that makes the database read-only.
func (w *world) revoke(wal int) {
	w.wals[wal].fenced, w.wals[wal].revoked = true, !w.rules.noRevoke
}

// closeDisagreeing simulates recovery from a truncated WAL: lock clients out, quarantine the content, and close
// the file. Each call performs one step, so that the simulation can crash the node between steps.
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

// Once lsnode has locked writers out, no application can commit, even if the WAL was truncated while the
// wal-index was in use. All other invariants of TestNoViolation also hold.
func TestWALAndIndexDisagree(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	tryMany(t, randomScheduleWithDisagreement, 3_000, 1_000_000)
}

func TestRevokingIsNeeded(t *testing.T) {
	simtest.Needed(t, 69, search, func(seed uint64) string {
		return randomScheduleWithDisagreement(seed, &rules{noRevoke: true}, nil).violation
	})
}
