package daemon

import (
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// One tenant's file is gone from all hosts. A new host becomes a voter and can be promoted.
func TestLostTenantDoesNotKeepNewHostFromVoting(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	virtualtest.Run(t, func(t *testing.T) {
		l, h := startLife(t, Config{}, Config{})
		gone := l.createDatabase(h[0], "gone")
		l.await("the tenant is adopted", gone.live)
		l.repair()
		l.databases = l.databases[:1]
		for _, one := range h {
			one.crash(false)
		}
		for _, one := range h {
			l.loseFiles(one, gone)
		}
		l.repair()
		added := l.addHost(Config{})
		l.await("four voters", func() bool { return len(l.voters) == 4 })
		for _, next := range []*lifeHost{added, h[0]} {
			l.pass(2 * time.Second)
			if l.primary != next {
				testenv.Must(t, l.primary.node().cluster.Switchover(t.Context(), next.cfg.Name))
			}
			l.await("the switchover", func() bool { return l.primary == next })
			l.repair()
		}
		l.await("the follower knows of the loss", func() bool { return added.node().databases.Known("gone").Lost() })
	})
}

// A former primary's file has commits that a failover discarded. When its successor is lost too, only a voter that
// declines promotion and lags behind has the pages that those commits overwrote.
func TestCandidateRepairsItsFileFromAnOlderReplica(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		l, h := startLife(t, Config{NoPromote: true}, Config{Witness: true}, Config{}, Config{NoPromote: true})
		first, successor := h[:1], h[3:4]
		l.cut(first, []*lifeHost{h[1], h[4]})
		l.pass(time.Second)
		l.cut(first, h[1:])
		l.cut(h[1:], first)
		l.execute("CREATE TABLE lost(v)") // No earlier commit has logged page 1.
		if !l.catch(l.patience(), func() bool { return h[3].node().cluster.State().Primary.Node == h[3].id }) {
			l.fail("no failover")
		}
		l.net.Heal()
		others := []*lifeHost{h[0], h[1], h[2], h[4]}
		l.cut(successor, others)
		l.cut(others, successor)
		l.pass(5 * time.Second)
		l.await("the former primary takes over", func() bool { return l.primary == h[0] })
		l.repair()
	})
}

// A primary dies just after it has changed the schema version, and a failover discards that commit. Later the only
// other reachable voter has lost its file, so no node has page 1 as it was before.
func TestCandidateUndoesItsSchemaRenewal(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		l, h := startLife(t, Config{NoPromote: true}, Config{})
		l.readOnly = true
		l.pass(time.Second)
		h[0].crash(true)
		third := h[2].node()
		if !l.catch(l.patience(), func() bool { return third.shared.TXLog.Last("app").Epoch > 1 }) {
			l.fail("no failover")
		}
		h[2].crash(true)
		h[0].awaitExit()
		h[0].start()
		l.readOnly = false
		l.await("the first host is primary again", func() bool { return l.primary == h[0] })
		l.pass(time.Second)
		h[0].crash(true)
		h[1].crash(false)
		l.loseFiles(h[1], l.databases[0])
		for _, one := range h[1:] {
			one.awaitExit()
			one.start()
		}
		l.await("the third host takes over", func() bool { return l.primary == h[2] })
		l.repair()
	})
}
