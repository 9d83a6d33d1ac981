package reconcile

import (
	"math/rand/v2"
	"testing"

	"github.com/lsnode/lsnode/cluster/sim/simtest"
)

// The adopt method sets up a cluster that has just started to replicate a new database. The first node is
// primary. The other nodes have no database file or transaction log yet.
func (w *world) adopt() {
	for _, n := range w.nodes[1:] {
		n.log, n.rec, n.atPath = logFile{}, record{file: none}, nothing
	}
	p := w.nodes[0]
	w.files[p.atPath.file].fenced = false
	p.atPath.wal = w.makeWAL(p.atPath.file)
	p.open, p.rec, p.role, w.primary = p.atPath, record{file: p.atPath.file, maybeDirty: true}, primary, p.id
	p.captured = w.endOf(p)
	w.entries[p.log.end].place = p.captured
}

// randomScheduleForNewDatabase runs one random simulation that starts with a new database, which only the
// primary has.
func randomScheduleForNewDatabase(seed uint64, r *rules, trace func(string)) *world {
	c := random{rand.New(rand.NewPCG(seed, 12))}
	w := newWorld(r, c, seed%3 == 0, trace)
	w.adopt()
	return w.runRandom(c)
}

// The simulation's safety checks must hold for a new database, which at first exists only on the primary.
// Before the followers have replicas, the primary may die, or applications may create their own files at the
// same path on other nodes.
func TestNewDatabase(t *testing.T) { tryMany(t, randomScheduleForNewDatabase, 5000, 1_000_000) }

// Fencing copies the header page of an overwritten file into the old WAL, where it looks like a commit. If that WAL hides
// all other pages, only the capture's check keeps the foreign page out of the cluster.
func TestCheckOfModifiedPagesIsNeeded(t *testing.T) {
	simtest.Needed(t, 430186, search, func(seed uint64) string {
		return randomScheduleForNewDatabase(seed, &rules{anyBase: true}, nil).violation
	})
}
