package status

import (
	"slices"
	"testing"

	"github.com/lsnode/lsnode/internal/core/health"
	"github.com/lsnode/lsnode/node/api"
)

func TestClusterStatusHasEachNodesTrafficAndRisenErrorsOnce(t *testing.T) {
	var statuses []api.Status
	var responses []api.NodeOverview
	for _, name := range []string{"n1", "n2"} {
		st := api.Status{Node: name, Proxies: []api.ProxyTraffic{{Node: name, Succeeded: 1}},
			Notices: []api.Finding{{Node: name, Code: health.CodeRisenErrors}, {Node: name, Code: health.CodeRepeatedReads}}}
		statuses = append(statuses, st)
		responses = append(responses, api.NodeOverview{Name: name, Proxies: st.Proxies, Notices: sharedNotices(st)})
	}
	st := combined(statuses[1], append(responses, api.NodeOverview{Name: "older version"}))
	if want := slices.Concat(statuses[0].Proxies, statuses[1].Proxies); !slices.Equal(st.Proxies, want) {
		t.Errorf("proxies = %+v, want %+v", st.Proxies, want)
	}
	got := slices.DeleteFunc(st.Notices, func(n api.Finding) bool { return n.Code == "" })
	if want := append(statuses[1].Notices, statuses[0].Notices[0]); !slices.Equal(got, want) {
		t.Errorf("notices = %+v, want %+v", got, want)
	}
}
