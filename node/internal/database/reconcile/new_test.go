package reconcile

import (
	"math/rand/v2"
	"testing"
)

// adopt makes the first node a primary that has just adopted an application's file. No other node has a
// log, a record or a file yet.
func (w *world) takeIn() {
	for _, n := range w.nodes[1:] {
		n.log, n.rec, n.at = logFile{}, record{file: none}, nothing
	}
	p := w.nodes[0]
	w.files[p.at.file].closed = false
	p.at.wal = w.makeWAL(p.at.file)
	p.has, p.rec, p.role, w.primary = p.at, record{file: p.at.file, open: true}, primary, p.id
	p.captured = w.endOf(p)
	w.entries[p.log.end].place = p.captured
}

// randomScheduleForNewDatabase is [randomSchedule] for a database that was just adopted.
func chanceOfNew(seed uint64, r *rules, story func(string)) *world {
	c := random{rand.New(rand.NewPCG(seed, 12))}
	w := newWorld(r, c, seed%3 == 0, story)
	w.takeIn()
	return w.draw(c)
}

// The invariants of TestNoViolation also hold while a new database is being seeded, when its only node may
// die and applications on other nodes may create their own files at the replicas' paths.
func TestNewDatabase(t *testing.T) { tryMany(t, chanceOfNew, 5000, 1_000_000) }
