package app

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/internal/optional/proxy/traffic"
	"github.com/lsnode/lsnode/node/config"
)

// deployedSite is an errorTrend with a node's life around it.
type deployedSite struct{ *errorTrend }

func (s deployedSite) serve(successes, errors int) {
	for result, count := range map[traffic.Result]int{traffic.Succeeded: successes, traffic.ServerError: errors} {
		for range count {
			s.responses.Add(result, time.Now())
		}
	}
}

func (s deployedSite) deploy(dir string) { s.begin(config.Config{ExecDir: dir})(releaseWorks) }

func TestNoticeNamesTheWayBackIfErrorsHaveRisenSinceADeploy(t *testing.T) {
	const toV1, inPlace = "lsnode setup --exec-dir /v1 --await", "run lsnode restart-app"
	breakLogins := func(s deployedSite) {
		s.serve(1000, 0)
		s.deploy("/v2")
		s.serve(1000, 10)
	}
	for name, c := range map[string]struct {
		life func(deployedSite)
		want string // the end of the remedy, or "" for no notice
	}{
		"broken logins":         {breakLogins, toV1},
		"quiet site":            {func(s deployedSite) { s.serve(10, 0); s.deploy("/v2"); s.serve(0, 7) }, toV1},
		"update in place":       {func(s deployedSite) { s.serve(100, 0); s.deploy("/v1"); s.serve(0, 10) }, inPlace},
		"no deploy":             {func(s deployedSite) { s.serve(100, 100) }, ""},
		"no visitor before":     {func(s deployedSite) { s.deploy("/v2"); s.serve(0, 100) }, ""},
		"a few errors":          {func(s deployedSite) { s.serve(1000, 0); s.deploy("/v2"); s.serve(10, 4) }, ""},
		"a tiny share":          {func(s deployedSite) { s.serve(50000, 0); s.deploy("/v2"); s.serve(20000, 10) }, ""},
		"the usual share":       {func(s deployedSite) { s.serve(900, 100); s.deploy("/v2"); s.serve(850, 150) }, ""},
		"errors have ended":     {func(s deployedSite) { breakLogins(s); time.Sleep(6 * time.Minute); s.serve(10, 0) }, ""},
		"the next morning":      {func(s deployedSite) { breakLogins(s); time.Sleep(9 * time.Hour); s.serve(10, 1) }, toV1},
		"days later":            {func(s deployedSite) { breakLogins(s); time.Sleep(48 * time.Hour); s.serve(0, 100) }, ""},
		"gone back":             {func(s deployedSite) { breakLogins(s); s.deploy("/v1"); s.serve(0, 100) }, ""},
		"repaired":              {func(s deployedSite) { breakLogins(s); s.deploy("/v3"); s.serve(1000, 0) }, ""},
		"repair has not helped": {func(s deployedSite) { breakLogins(s); s.deploy("/v3"); s.serve(1000, 10) }, toV1},
		"repair has failed beside the release": {func(s deployedSite) {
			breakLogins(s)
			s.begin(config.Config{ExecDir: "/v3"})(releaseRejected)
		}, toV1},
		"a rejected release's migration causes errors": {func(s deployedSite) {
			s.serve(1000, 0)
			s.deploy("/v2")
			s.begin(config.Config{ExecDir: "/v3"})(releaseRejected)
			s.serve(0, 100)
		}, ""},
		"outage began before the deploy": {func(s deployedSite) {
			s.serve(10000, 0)
			time.Sleep(time.Hour)
			s.serve(50, 50)
			s.deploy("/v2")
			s.serve(50, 50)
		}, ""},
		"after a failed deploy": {func(s deployedSite) {
			s.serve(1000, 0)
			s.begin(config.Config{ExecDir: "/v2"})(releaseFails)
			s.serve(0, 500)
			s.deploy("/v3")
			s.serve(100, 10)
		}, toV1},
		"third release": {func(s deployedSite) {
			s.deploy("/v2")
			s.serve(1000, 0)
			s.deploy("/v3")
			s.serve(100, 10)
		}, "--exec-dir /v2 --await"},
	} {
		synctest.Test(t, func(t *testing.T) {
			s, f := deployedSite{newErrorTrend(config.Config{ExecDir: "/v1"}, nil)}, Findings{node: "n1"}
			c.life(s)
			f.risenErrors(s.errorTrend)
			remedy := ""
			if len(f.Notices) > 0 {
				remedy = f.Notices[0].Remedy
			}
			if (remedy == "") != (c.want == "") || !strings.HasSuffix(remedy, c.want) {
				t.Errorf("%s: notices = %+v, want the way back %q", name, f.Notices, c.want)
			}
		})
	}
}
