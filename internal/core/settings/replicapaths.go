package settings

import (
	"slices"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/config"
)

// predatingReplicaPaths returns the names of the members that run a proxy of a version without --proxy-replica-paths.
// Later versions report a digest for that flag even if it is not set. The result is never nil.
func predatingReplicaPaths(members []Member) []string {
	names := []string{}
	for _, m := range members {
		if m.Report != nil && m.Report.has("proxy") && m.Report.Digests["proxy-replica-paths"] == "" {
			names = append(names, m.Name)
		}
	}
	return names
}

// predatingReplicaPaths returns the older members that the named primary's response reveals. A primary that sends no
// list is older itself.
func (r response) predatingReplicaPaths(primary string) []string {
	if r.PredateReplicaPaths == nil {
		return []string{primary}
	}
	return r.PredateReplicaPaths
}

// withOlderProxies adds the named older members to s.Missing, if the node with configuration c has --proxy-replica-paths.
// As primary, such a member treats a forwarded GET of an unlisted path as a plain read, and does not sync its commits.
func withOlderProxies(s api.Settings, c *config.Config, older []string) *api.Settings {
	if len(c.ProxyRules.ReplicaPaths) == 0 {
		return &s
	}
	s.Missing = slices.Clone(s.Missing)
	for _, name := range older {
		s.Missing = append(s.Missing, api.MissingFlag{Setting: "proxy-replica-paths", Node: name, Others: []string{c.Name}, Unknown: true})
	}
	return &s
}
