package daemon

import (
	"bytes"
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/settings"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/proxy"
)

func TestReplicaPathsGiveANoticeWhileAMemberIsOlder(t *testing.T) {
	if testing.Short() {
		t.Skip("starts real nodes")
	}
	virtualtest.Run(t, func(t *testing.T) {
		l := newLife(t, time.Millisecond)
		l.base.Timing = "wan"
		l.base.Proxies = []proxy.Route{{Listen: ":8080", Target: applicationAddress}}
		l.base.ProxyRules.ReplicaPaths = []string{"/"}
		primary, follower := l.addHost(Config{}), l.addHost(Config{Nonvoter: true})
		l.repair()
		l.readOnly = true
		warns := func(h, about *lifeHost) bool {
			return slices.ContainsFunc(h.node().Status(t.Context()).Notices, func(f api.Finding) bool {
				return f.Node == about.cfg.Name && strings.Contains(f.Message, "too old for the --proxy-replica-paths")
			})
		}
		server, exchange := primary.node().cluster.Server, primary.node().settings

		server.Handle(settings.Method, func(ctx context.Context, from string, report []byte) (any, error) {
			return exchange.Handle(ctx, from, bytes.ReplaceAll(report, []byte("proxy-replica-paths"), []byte("another-flag")))
		})
		l.await("a notice about a follower that does not report the flag", func() bool { return warns(primary, follower) })

		server.Handle(settings.Method, func(context.Context, string, []byte) (any, error) { return api.Settings{}, nil })
		l.await("a notice about a primary with an older response", func() bool { return warns(follower, primary) })

		server.Handle(settings.Method, exchange.Handle)
		l.await("the end of both notices", func() bool { return !warns(primary, follower) && !warns(follower, primary) })
	})
}
