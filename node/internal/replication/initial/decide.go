package initial

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lsnode/lsnode/node/internal/database/dbfile"
)

// host is one member that stores databases, as the primary sees it during a comparison.
type host struct {
	id, name string
	self     bool
	eligible bool  // The host can become primary.
	err      error // Why the host did not describe its file, or nil if it did.
	report
}

// Holder identifies another host whose file is to become the cluster's database. That host must become
// primary first. The zero value means that there is no such host.
type Holder struct {
	ID     string
	Chosen bool // the operator chose this host
}

// verdict is the outcome of comparing the hosts' files. The zero value lets the primary proceed with its
// own file.
type verdict struct {
	source   Holder
	wait     string // Why no host's file can become the database yet, and what the operator can do about it.
	conflict bool   // the files differ, so waiting does not help
}

// decide selects the file that the cluster starts from. The pending argument is nil unless a comparison is
// in progress. Hosts that have not joined or responded block the decision only during a comparison.
func decide(hosts []host, pending *dbfile.Comparison) verdict {
	holders := withRows(hosts)
	if i := slices.IndexFunc(holders, func(h host) bool { return h.Chosen }); i >= 0 {
		if holders[i].self {
			return verdict{}
		}
		return verdict{source: Holder{ID: holders[i].id, Chosen: true}}
	}
	own := slices.ContainsFunc(holders, func(h host) bool { return h.self })
	// Any choice by the operator ends the wait for absent hosts, even if the chosen host has no file.
	chosen := slices.ContainsFunc(hosts, func(h host) bool { return h.Chosen })
	var files []host
	for _, h := range holders {
		if h.File != nil {
			files = append(files, h)
		}
	}
	if slices.ContainsFunc(files, func(h host) bool { return h.File.Checksum != files[0].File.Checksum }) {
		return verdict{conflict: true, wait: "the hosts have different files, and none accepts writes until you " +
			"choose one: " + describe(files) + "; the other files are then renamed to *.replaced-TIME"}
	}
	if why := incomplete(hosts, pending); why != "" && !chosen {
		return verdict{wait: fmt.Sprintf("waiting to compare the hosts' files: %s; to skip the comparison, "+
			"run lsnode switchover --to NODE with the host whose file is the database", why)}
	}
	if own || len(holders) == 0 {
		return verdict{}
	}
	best := max(0, slices.IndexFunc(holders, func(h host) bool { return h.eligible }))
	return verdict{source: Holder{ID: holders[best].id}}
}

// withRows returns the hosts that have a file with rows.
func withRows(hosts []host) []host {
	return slices.DeleteFunc(slices.Clone(hosts), func(h host) bool { return !h.Rows })
}

// incomplete returns why the comparison must wait for a host that has not joined or responded. It returns
// "" if there is no such host or pending is nil.
func incomplete(hosts []host, pending *dbfile.Comparison) string {
	if pending == nil {
		return ""
	}
	if len(hosts) < pending.Hosts {
		return fmt.Sprintf("%d of %d hosts have joined", len(hosts), pending.Hosts)
	}
	for _, h := range hosts {
		if h.err != nil {
			return fmt.Sprintf("node %s: %v", h.name, h.err)
		}
	}
	return ""
}

// describe lists the files, newest first, each with the command that chooses it.
func describe(files []host) string {
	slices.SortStableFunc(files, func(a, b host) int { return b.File.Modified.Compare(a.File.Modified) })
	var all []string
	for _, h := range files {
		how := "lsnode switchover --to " + h.name
		if !h.eligible {
			how = "it cannot become primary; copy the file to a host that can"
		}
		all = append(all, fmt.Sprintf("%s has %d bytes, modified %s UTC (%s)", h.name, h.File.Size,
			h.File.Modified.UTC().Format(time.DateTime), how))
	}
	return strings.Join(all, "; ")
}
