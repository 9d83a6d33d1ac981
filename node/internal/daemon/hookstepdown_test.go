package daemon

import (
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestFailedHookHandsOverOnlyAfterResume(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		l := newSuccessionLife(t, 0)
		n := l.first.node()
		stays := func(when string) {
			if l.pass(2 * time.Second); l.primary != l.first {
				l.fail("%s is primary %s", l.primary, when)
			}
		}
		failDuringPause := func() {
			l.request((*Node).Pause)
			l.await("the pause", func() bool { return n.pauseStatus() != nil })
			l.failHook()
			stays("during the pause")
			l.await("the refusal", func() bool { return l.logged("stays primary because failover is paused") })
		}

		failDuringPause()
		_, err := n.accept("")
		testenv.Must(t, err)
		l.request((*Node).Resume)
		stays("although the operator has cleared the failure")

		failDuringPause()
		l.request((*Node).Resume)
		l.await("the handover", func() bool { return l.primary == l.preferred })
	})
}
