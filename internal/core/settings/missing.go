package settings

import (
	"slices"
	"time"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/config"
)

// primaryFlags are the flags without which an application may not work once a host is primary.
var primaryFlags = []string{"proxy", "exec-primary", "on-promote"}

// unset holds the digests of a host without flags.
var unset = Of(config.Config{}).Digests

// PrimaryFlags returns those of a promotable host's flags that its successor needs as well.
func PrimaryFlags(c config.Config) []string {
	r := Of(c)
	return slices.DeleteFunc(slices.Clone(primaryFlags), func(flag string) bool { return !r.has(flag) })
}

// has reports whether a node is known to have a flag.
func (r Report) has(flag string) bool { return r.Digests[flag] != "" && r.Digests[flag] != unset[flag] }

// gaps is one primary's list of missing flags. Every member retains the latest list, so a successor knows at once what it
// lacks, even if its predecessor is dead, and a switchover does not restart the clock.
type gaps struct {
	primary string // its name
	missing []api.MissingFlag
}

// find returns the entry for a node's flag, or the zero value.
func (g gaps) find(flag, node string) api.MissingFlag {
	for _, m := range g.missing {
		if m.Setting == flag && m.Node == node {
			return m
		}
	}
	return api.MissingFlag{}
}

// has reports whether a member has a flag, according to its report, or else to the list.
func (g gaps) has(m Member, flag string) bool {
	if m.Report != nil {
		return m.Report.has(flag)
	}
	return slices.ContainsFunc(g.missing, func(f api.MissingFlag) bool { return f.Setting == flag && slices.Contains(f.Others, m.Name) })
}

// update returns the list of the named primary, which has the given reports.
func (g gaps) update(members []Member, primary string, now time.Time) gaps {
	next := gaps{primary: primary, missing: []api.MissingFlag{}}
	for _, flag := range primaryFlags {
		var others []string
		for _, m := range members {
			if m.Promotable && g.has(m, flag) {
				others = append(others, m.Name)
			}
		}
		for _, m := range members {
			entry := g.find(flag, m.Name)
			if len(others) == 0 || !m.Promotable || g.has(m, flag) || m.Report == nil && entry.Node == "" {
				continue
			}
			if entry.Node == "" {
				entry = api.MissingFlag{Setting: flag, Node: m.Name, Since: now}
			}
			entry.TookOver = m.Name == primary && (slices.Contains(entry.Others, g.primary) || g.find(flag, g.primary).TookOver)
			entry.Others = others
			next.missing = append(next.missing, entry)
		}
	}
	return next
}
