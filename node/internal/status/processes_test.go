package status

import (
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/health"
	"github.com/lsnode/lsnode/node/api"
)

func TestRemedyForAFailedProcess(t *testing.T) {
	failing := &api.Application{State: api.ApplicationFailing, Failures: 5}
	failed := &api.Application{State: api.ApplicationStopped, Failures: 5}
	for name, c := range map[string]struct {
		node                string
		application, worker *api.Application
		want                string // the end of the remedy, or "" for no problem
	}{
		"primary":                   {node: "n1", application: failing, want: "log there"},
		"follower":                  {node: "n2", application: failing, want: "--exec-on primary on every host that can become primary"},
		"read replica":              {node: "r", application: failing, want: "log there"},
		"failed standby":            {node: "n2", application: failed, want: "lsnode restart-app --node n2"},
		"standby with few failures": {node: "n2", application: &api.Application{State: api.ApplicationStopped, Failures: 4}},
		"stopped job worker":        {node: "n2", worker: failed},
	} {
		st := *healthyStatuses()[c.node]
		st.Application, st.JobWorker = c.application, c.worker
		got := Problems(st, health.Situation{}, time.Now())
		if c.want == "" && len(got) == 0 {
			continue
		}
		if c.want == "" || len(got) != 1 || !strings.HasSuffix(got[0].Remedy, c.want) {
			t.Errorf("%s: problems = %+v, want the remedy %q", name, got, c.want)
		}
	}
}

func TestDeployIsAProblemOnlyIfAStepTakesLong(t *testing.T) {
	now := time.Now()
	for stepTook, problems := range map[time.Duration]int{time.Second: 0, 2 * maxStarting: 1} {
		st := *healthyStatuses()["n1"]
		st.Application = &api.Application{State: api.ApplicationRestarting, Since: now.Add(-time.Hour),
			Deploy: &api.Deploy{Step: api.DeployStarting, Since: now.Add(-stepTook), Serving: true}}
		if got := Problems(st, health.Situation{}, now); len(got) != problems {
			t.Errorf("after %v: %+v", stepTook, got)
		}
	}
}
