package status

import (
	"slices"
	"strings"

	"github.com/lsnode/lsnode/internal/core/health"
	"github.com/lsnode/lsnode/node/api"
)

// sharedNotices returns the node's notices that the other nodes show too. An operator may check a deploy on any host, but only
// the host that runs the application sees its errors.
func sharedNotices(st api.Status) []api.Finding {
	return slices.DeleteFunc(slices.Clone(st.Notices), func(n api.Finding) bool { return n.Code != health.CodeRisenErrors })
}

// withOthersTraffic adds the other nodes' proxies and shared notices to a status.
func withOthersTraffic(st api.Status, responses []api.NodeOverview) api.Status {
	st.Proxies, st.Notices = slices.Clone(st.Proxies), slices.Clone(st.Notices)
	for _, r := range responses {
		if r.Name != st.Node {
			st.Proxies, st.Notices = append(st.Proxies, r.Proxies...), append(st.Notices, r.Notices...)
		}
	}
	slices.SortStableFunc(st.Proxies, func(a, b api.ProxyTraffic) int { return strings.Compare(a.Node, b.Node) })
	return st
}
