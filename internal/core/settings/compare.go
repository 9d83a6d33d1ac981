package settings

import (
	"cmp"
	"maps"
	"slices"

	"github.com/lsnode/lsnode/node/api"
)

// Member is what the primary knows about one member's settings.
type Member struct {
	ID, Name   string
	Replica    bool    // the member is a read replica
	Promotable bool    // the member can become primary
	Report     *Report // its latest report to this primary; nil if there is none
	Current    bool    // the report is recent, so the member still runs with these settings
}

// compare finds the settings that differ among the members. It names the members that deviate from the most
// common value. In a tie, the value of the primary, given by its ID, counts as the common one.
func compare(members []Member, primary string) (s api.Settings) {
	groups := map[string]map[string][]string{} // members' names by setting and digest
	releases := map[string]string{}            // the first digest of "exec" for each Report.WithoutTool
	var ofPrimary map[string]string
	for _, m := range members {
		if m.Report == nil {
			s.Unreported = append(s.Unreported, m.Name)
			continue
		}
		if m.Report.CannotArchive && m.Current {
			s.CannotArchive = append(s.CannotArchive, m.Name)
		}
		digests := m.Report.Digests
		if key := m.Report.WithoutTool; key != "" && digests["exec"] != "" {
			releases[key] = cmp.Or(releases[key], digests["exec"])
			digests = maps.Clone(digests)
			digests["exec"] = releases[key]
		}
		if m.ID == primary {
			ofPrimary = digests
		}
		for name, digest := range digests {
			if groups[name] == nil {
				groups[name] = map[string][]string{}
			}
			groups[name][digest] = append(groups[name][digest], m.Name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(groups)) {
		s.Compared = append(s.Compared, name)
		byDigest, common := groups[name], ofPrimary[name]
		if len(byDigest) < 2 {
			continue
		}
		for _, digest := range slices.Sorted(maps.Keys(byDigest)) {
			if len(byDigest[digest]) > len(byDigest[common]) {
				common = digest
			}
		}
		d := api.SettingDifference{Setting: name, Others: byDigest[common]}
		delete(byDigest, common)
		d.Nodes = set(slices.Concat(slices.Collect(maps.Values(byDigest))...))
		s.Differences = append(s.Differences, d)
	}
	return s
}
