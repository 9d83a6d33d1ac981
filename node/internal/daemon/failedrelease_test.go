package daemon

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/api"
)

// Child processes cannot run in virtual time, so the test reports the deploys itself.
func TestSuccessorWithAFailedReleaseIsAProblem(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		l, hosts := startLife(t, Config{}, Config{})
		first := l.primary
		standbys := slices.DeleteFunc(slices.Clone(hosts), func(h *lifeHost) bool { return h == first })
		deploy := func(h *lifeHost, dir string) Config {
			cfg := h.cfg
			cfg.Exec, cfg.ExecDir = "serve", dir
			h.node().settings.Publish(cfg, "", "")
			return cfg
		}
		awaitProblem := func(want ...*lifeHost) {
			t.Helper()
			l.await("the hosts with a failed release", func() bool {
				return slices.EqualFunc(l.primary.node().Status(t.Context()).Problems, want, func(p api.Finding, h *lifeHost) bool {
					return p.Code == api.CodeFailedRelease && p.Node == h.cfg.Name && strings.HasSuffix(p.Remedy, "lsnode setup --exec-dir /opt/v1 --await")
				})
			})
		}
		for _, h := range standbys {
			deploy(h, "/opt/v2")
		}
		first.node().app.OnPrimaryDeploy(deploy(first, "/opt/v2"), true)
		first.node().app.OnPrimaryDeploy(deploy(first, "/opt/v1"), false)
		awaitProblem(standbys...)
		if err := standbys[0].node().Ready(); err != nil {
			l.fail("Ready() = %v, want nil", err)
		}

		deploy(standbys[0], "/opt/v1")
		awaitProblem(standbys[1])
		want := map[string]string{first.cfg.Name: "/opt/v1", standbys[0].cfg.Name: "/opt/v1", standbys[1].cfg.Name: "/opt/v2"}
		for _, h := range hosts {
			l.await("the release directories on "+h.cfg.Name, func() bool {
				return !slices.ContainsFunc(h.node().Status(t.Context()).Nodes, func(n api.Node) bool { return n.ReleaseDir != want[n.Name] })
			})
		}

		var err error
		l.await("the switchover", l.background(func(ctx context.Context) { err = first.node().Switchover(ctx, standbys[0].cfg.Name) }))
		if err != nil || l.primary != standbys[0] {
			l.fail("Switchover() = %v, and %s is primary", err, l.primary)
		}
		awaitProblem(standbys[1])

		// The same settings work at the second attempt, and a later deploy starts with the primary.
		l.primary.node().app.OnPrimaryDeploy(deploy(l.primary, "/opt/v2"), false)
		deploy(l.primary, "/opt/v3")
		awaitProblem()
	})
}
