package initial

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbfile"
)

// Conflict starts the error of a database whose initial content the operator must choose.
const Conflict = "the hosts have different files"

// host describes one member's existing SQLite file, if any. When a database is added to the cluster, the
// primary builds a host for each member that stores databases. It then selects one of their files as the
// initial content.
type host struct {
	id, name string
	self     bool
	eligible bool // The host can become primary.
	// err is set if the primary could not find out whether this host has a file for the database.
	err error
	report
}

// Holder identifies the host whose existing SQLite file provides the initial content of a new database, if that
// host is not the current primary. The host must take over as primary, because only a primary can start
// replicating a file. The zero value means that there is no such host.
type Holder struct {
	ID string
	// Chosen is set if the operator selected this host's file as the initial content of the database.
	Chosen bool
}

// verdict is the primary's decision on which host's SQLite file provides the initial content of a new database.
// The zero value means that the primary uses its own file.
type verdict struct {
	source Holder
	// A message for the operator on why the decision is postponed, or "" if it is not.
	wait string
	// The conflict flag means that the existing files differ between hosts, so the operator must choose one.
	conflict bool
}

// The decide function selects the host whose file provides the initial content of a new database.
//
// The second argument is non-nil if the hosts' files must first be compared with each other. In that case, the
// decision waits for hosts that have not joined the cluster or not responded. A choice by the operator ends
// that wait.
func decide(hosts []host, pending *dbfile.Comparison) verdict {
	holders := withRows(hosts)
	if i := slices.IndexFunc(holders, func(h host) bool { return h.Chosen }); i >= 0 {
		if holders[i].self {
			return verdict{}
		}
		return verdict{source: Holder{ID: holders[i].id, Chosen: true}}
	}
	own := slices.ContainsFunc(holders, func(h host) bool { return h.self })
	// The operator can choose which host provides the database's initial content. After such a choice, stop
	// waiting for hosts that have not joined or responded, even if the chosen host has no data.
	chosen := slices.ContainsFunc(hosts, func(h host) bool { return h.Chosen })
	var files []host
	for _, h := range holders {
		if h.File != nil {
			files = append(files, h)
		}
	}
	if slices.ContainsFunc(files, func(h host) bool { return h.File.Checksum != files[0].File.Checksum }) {
		return verdict{conflict: true, wait: Conflict + ", and none accepts writes until you " +
			"choose one: " + describe(files) + "; the other files are then renamed to *.replaced-TIME, or quarantined"}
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

// withRows returns the hosts whose existing file for the new database contains rows.
func withRows(hosts []host) []host {
	return slices.DeleteFunc(slices.Clone(hosts), func(h host) bool { return !h.Rows })
}

// incomplete returns a message on why the hosts' database files cannot be compared yet: a host has not joined
// the cluster or has not responded. It returns "" if no host is missing, or if no comparison is pending.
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

// describe lists the hosts' conflicting files for the operator, newest first. Each entry says how to make that
// file the cluster's database.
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
