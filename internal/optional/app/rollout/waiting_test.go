package rollout

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/node/api"
)

func (*fakeCluster) Waiting(context.Context, string) string { return "" }

type waitingCluster struct{ fakeCluster }

func (*waitingCluster) Waiting(context.Context, string) string { return "the reason" }

func TestReasonForWaitingIsReportedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var got []api.RestartStep
		Run(t.Context(), new(waitingCluster), "a", api.RestartApp{Node: "c", Timeout: time.Hour}, func(s api.RestartStep) { got = append(got, s) })
		want := []api.RestartStep{
			{Step: api.RestartBegun, Node: "c"},
			{Step: api.RestartBegun, Node: "c", Text: "the reason"},
			{Step: api.RestartHealthy, Node: "c"},
		}
		if !slices.Equal(got, want) {
			t.Errorf("the steps are %+v, want %+v", got, want)
		}
	})
}
