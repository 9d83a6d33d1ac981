package reconcile

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/lsnode/lsnode/cluster/sim/simtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// This simulated fault truncates a WAL that is in use, so that the WAL no longer matches its wal-index. lsnode
// then cannot commit the header change that makes the database read-only, and has to stop writers another way.
var disagreement = event{"WAL and index disagree", byOperator(func(w *world, n *node) bool {
	if !n.up || n.open == nothing || n.open != n.atPath || w.wals[n.atPath.wal].disagrees {
		return false
	}
	l := &w.wals[n.atPath.wal]
	l.cut(l.copied)
	l.disagrees = true
	return true
})}

// randomScheduleWithDisagreement is like randomSchedule, with one more kind of fault: a WAL is truncated and
// then disagrees with its wal-index. It is a separate function because other tests hard-code seeds for
// randomSchedule, and a new fault would change their outcome.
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

// closeDisagreeing simulates recovery from a truncated WAL that no longer matches its wal-index. The node locks
// clients out, saves a copy of the database in quarantine, and closes the file. Each call performs one step, so
// that the simulation can crash the node between steps.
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

// lsnode normally blocks writers by committing a read-only flag. If the WAL was truncated while in use, that
// commit fails, and lsnode invalidates the wal-index instead. No application may commit after that. All other
// invariants of TestNoViolation must also hold.
func TestWALAndIndexDisagree(t *testing.T) {
	testenv.Extended(t, "is slow")
	tryMany(t, randomScheduleWithDisagreement, 3_000, 1_000_000)
}

func TestRevokingIsNeeded(t *testing.T) {
	simtest.Needed(t, 69, search, func(seed uint64) string {
		return randomScheduleWithDisagreement(seed, &rules{noRevoke: true}, nil).violation
	})
}
