package daemon

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestStopWhileFollowersLag(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	t.Parallel()
	for name, c := range map[string]struct {
		lag      time.Duration
		restarts bool
		kept     bool
	}{
		"they catch up in time":       {lag: 14 * time.Second, kept: true},
		"they wait for the restart":   {lag: time.Hour, restarts: true, kept: true},
		"they continue after a while": {lag: time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			virtualtest.Run(t, func(t *testing.T) {
				l := newLife(t, time.Millisecond)
				for range 3 {
					l.addHost(Config{})
				}
				l.repair()
				old, app := l.primary, l.databases[0]
				commitWithLag(l, c.lag)
				l.pass(time.Second)
				last := app.last()
				old.terminate()
				if l.pass(10 * time.Second); app.last() != last {
					l.fail("the stopping primary accepted a write")
				}
				if old.awaitExit(); c.restarts {
					l.pass(10 * time.Second)
					old.start()
				}
				l.await("a new commit", func() bool { return app.last() != last })
				if kept := app.last().includes(last); kept != c.kept {
					l.fail("the last commit was kept: %v", kept)
				}
			})
		})
	}
}

// The last node of an idle cluster stops cleanly, although its predecessor is gone right after the handover.
func TestStopRightAfterTakingOver(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		w := newTrio(t)
		w.nodes[2].stop()
		// The predecessor never receives the epoch record.
		for _, protocol := range []string{role.ProtocolPull, role.ProtocolNATS} {
			w.nodes[1].node.Load().cluster.Handle(protocol, func(conn net.Conn, _ string) { conn.Close() })
		}
		testenv.Must(t, w.nodes[0].node.Load().cluster.StepDown(t.Context()))
		w.nodes[1].waitFor("a writable database", func() bool { return w.nodes[1].state("app") == api.StatePrimary })
		virtualtest.NetworkOf(t).Cut("127.0.0.1", "127.0.0.1")
		w.nodes[1].stop()
	})
}

// commitWithLag commits a transaction that followers must pull, and makes their pulls fail for a while.
func commitWithLag(l *life, lag time.Duration) {
	n, until := l.primary.node(), time.Now().Add(lag)
	n.cluster.Handle(role.ProtocolPull, func(conn net.Conn, from string) {
		defer conn.Close()
		if time.Now().After(until) {
			_ = n.pulls.Serve(context.Background(), conn, from)
		}
	})
	db := l.connect(l.primary.path("app"), "rw")
	defer db.Close()
	_, err := db.Exec("CREATE TABLE large AS SELECT randomblob(2000000)")
	testenv.Must(l.t, err)
}
