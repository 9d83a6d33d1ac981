package daemon

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/database"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// termEnds are the ways in which killSuccessor can end a term.
var termEnds = []string{"switchover", "partition", "crash"}

// endTerm makes the primary lose its role in one of the termEnds.
func (l *life) endTerm(how string) {
	first, n := []*lifeHost{l.primary}, l.primary.node()
	switch others := l.where(func(h *lifeHost) bool { return h != l.primary }); how {
	case "switchover":
		l.note("switchover")
		l.background(func(ctx context.Context) { _ = n.Switchover(ctx, "") }) // its target may die
	case "partition":
		l.cut(first, others)
		l.cut(others, first)
	case "crash":
		l.primary.crash(true)
	}
}

// killSuccessor ends the term of a healthy cluster's primary, and kills the successor the given time after its
// promotion. The former primary then returns. It reports whether there was a successor.
func (l *life) killSuccessor(how string, after time.Duration) bool {
	first, epoch := l.primary, uint64(l.term.Epoch)
	l.endTerm(how)
	var promoted []*lifeHost
	caught := l.catch(10*time.Second+20*l.roundTrip, func() bool {
		promoted = l.where(func(h *lifeHost) bool {
			n := h.node()
			return h != first && n != nil && n.cluster.State().Primary.Node == h.id && n.cluster.State().Primary.Epoch > epoch
		})
		return len(promoted) > 0
	})
	if caught {
		if l.examiner != nil { // a whole term can fall between two steps
			l.examiner.lastTrue[promoted[0].cfg.Name+" is candidate"] = time.Now()
		}
		l.pass(after)
		promoted[0].crash(true)
	}
	l.note("heal the network")
	l.net.Heal()
	if !first.running() {
		first.start()
	}
	return caught
}

func awaitsLastPrimary(h *lifeHost) bool { return h.node() != nil && h.node().cluster.Awaits() != "" }

// failedToRepair reports whether a host has quarantined commits of app, and its candidacy has found no source for the
// pages that they overwrote. A candidate gets that far only if it does not wait for the last primary.
func failedToRepair(h *lifeHost) bool {
	d := h.node().databases.Known("app")
	if d == nil {
		return false
	}
	status := d.Progress.Status("app", "", time.Now())
	return status.Quarantined > 0 && status.Error == database.ErrLost.Error()
}

// waitsNeedlessly reports whether a host waits for the last primary although it could serve.
//
// A known limit: a former primary can undo discarded commits only if its log has the pages that they overwrote.
// Otherwise it does need its successor's replica.
func waitsNeedlessly(h *lifeHost) bool { return awaitsLastPrimary(h) && !failedToRepair(h) }

// killAtPromotion kills a successor at its promotion. No election may wait for it, which checkLiveness would excuse.
func (l *randomLife) killAtPromotion() {
	if !l.hasPrimary() || !l.intact() || !l.killSuccessor(draw(l.rand, termEnds...), 0) {
		return
	}
	l.checkLiveness()
	if slices.ContainsFunc(l.hosts, waitsNeedlessly) {
		l.fail("the election waits for a primary that died at its promotion")
	}
}

func TestWitnessClusterSurvivesDeathAtPromotion(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	t.Parallel()
	for _, how := range termEnds {
		virtualtest.RunSub(t, how, func(t *testing.T) {
			l, h := startLife(t, Config{}, Config{Witness: true})
			if !l.killSuccessor(how, 0) {
				l.fail("no successor")
			}
			l.checkLiveness()
			if l.primary != h[0] {
				l.fail("the primary is %v", l.primary)
			}
			l.repair()
			l.audit()
		})
	}
}

// A primary changes page 1 while it is cut off, and its successor dies at the promotion.
func TestFormerPrimaryNeedsItsSuccessorOnlyForUnloggedPages(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	t.Parallel()
	for name, logged := range map[string]bool{"logged": true, "unlogged": false} {
		virtualtest.RunSub(t, name, func(t *testing.T) {
			l, h := startLife(t, Config{}, Config{Witness: true})
			if logged {
				l.execute("CREATE TABLE replicated(v)")
				l.pass(time.Second)
			}
			l.endTerm("partition")
			l.execute("CREATE TABLE discarded(v)")
			if !l.killSuccessor("partition", 0) {
				l.fail("no successor")
			}
			if logged {
				l.await("the former primary takes over", func() bool { return l.primary == h[0] })
			} else {
				l.await("the former primary reports that it needs a replica", func() bool { return failedToRepair(h[0]) })
			}
			l.repair()
			l.audit()
		})
	}
}

// The former primary was running all the time, but has missed the successor's whole term.
func TestElectionWaitsForSuccessorThatWroteAlone(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		l, h := startLife(t, Config{}, Config{Witness: true})
		l.killSuccessor("partition", 5*time.Second)
		l.await("the election waits", func() bool { return awaitsLastPrimary(h[0]) })
		l.repair()
		l.audit()
	})
}
