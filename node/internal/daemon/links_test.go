package daemon

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/rpc"
	"github.com/lsnode/lsnode/internal/core/health"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// networkProblem returns the first broken link that a host's status shows, or "".
func networkProblem(h *lifeHost) (message string, mayFail int) {
	if h.node() == nil {
		return "", 0
	}
	st := h.node().Status(h.life.t.Context())
	if i := slices.IndexFunc(st.Problems, func(p api.Finding) bool { return p.Kind == health.KindNetwork }); i >= 0 {
		message = st.Problems[i].Message
	}
	return message, st.Voters.MayFail
}

// Every member reports a link between two followers within the documented time, for as long as it is broken.
func TestBrokenLinkBetweenFollowersIsReported(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	t.Parallel()
	for name, third := range map[string]Config{"follower": {}, "witness": {Witness: true}} {
		virtualtest.RunSub(t, name, func(t *testing.T) {
			l, h := startLife(t, Config{}, third, Config{Nonvoter: true})
			checkAll := func(broken bool) {
				for range 10 {
					for _, host := range h {
						message, mayFail := networkProblem(host)
						named := strings.Contains(message, "n2 at 127.0.1.2:7400") && strings.Contains(message, "n3 at 127.0.1.3:7400")
						if named != broken || (mayFail == 0) != broken {
							l.fail("%s reports %q, and that %d hosts may fail", host, message, mayFail)
						}
					}
					l.pass(time.Second)
				}
			}
			l.cut(h[1:2], h[2:3])
			l.pass(20 * time.Second)
			checkAll(true)
			l.net.Heal()
			l.pass(15 * time.Second)
			checkAll(false)
		})
	}
}

func TestAbsentVoterIsNoBrokenLink(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	virtualtest.Run(t, func(t *testing.T) {
		l, h := startLife(t, Config{}, Config{})
		l.afterStep = func() { checkNoNetworkProblem(l) }
		for i, absence := range []time.Duration{0, 4 * time.Second, 10 * time.Second} {
			h[i].terminate()
			l.pass(absence)
			l.repair()
			h[i].crash(true)
			l.pass(absence)
			l.repair()
			l.cut(h[i:i+1], slices.Delete(slices.Clone(h), i, i+1))
			l.pass(absence)
			l.repair()
		}
		l.addHost(Config{})
		l.repair()
		l.pass(10 * time.Second)
	})
}

// Gossip's dials can time out between distant hosts whose link works.
func TestImpatientDialIsNoBrokenLink(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		l, h := startLife(t, Config{}, Config{})
		l.net.SetRoundTrip(h[1].ip, h[2].ip, 200*time.Millisecond)
		impatient, cancel := context.WithCancel(t.Context())
		cancel()
		l.afterStep = func() {
			_, _ = h[1].node().cluster.Dial(impatient, h[2].id, rpc.Protocol)
			checkNoNetworkProblem(l)
		}
		l.pass(20 * time.Second)
	})
}

func checkNoNetworkProblem(l *life) {
	for _, host := range l.hosts {
		if message, _ := networkProblem(host); message != "" {
			l.fail("%s reports %q", host, message)
		}
	}
}
