package daemon

import (
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestElectionAvoidsAHostThatMissedADeploy(t *testing.T) {
	testenv.Extended(t, "starts a cluster")
	t.Parallel()
	awaitSuccessor := func(l *successionLife, want *lifeHost) {
		l.t.Helper()
		l.await("a successor", func() bool { return l.primary != nil && l.primary != l.first })
		if l.primary != want {
			l.fail("%s is primary, want %s", l.primary, want)
		}
	}
	virtualtest.RunSub(t, "although the better host lags", func(t *testing.T) {
		l := newSuccessionLife(t, 0)
		l.missDeploy()
		l.pass(8 * time.Second)
		l.cut([]*lifeHost{l.first}, []*lifeHost{l.other})
		l.pass(time.Second)
		l.first.crash(true)
		awaitSuccessor(l, l.other)
		l.repair()
	})
	virtualtest.RunSub(t, "that was cut off until the primary died", func(t *testing.T) {
		l := newSuccessionLife(t, 0)
		l.readOnly = true
		l.cut([]*lifeHost{l.preferred}, []*lifeHost{l.first})
		l.missDeploy()
		l.pass(20 * time.Second)
		l.first.crash(true)
		awaitSuccessor(l, l.other)
	})
}
