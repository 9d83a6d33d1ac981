package initial

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lsnode/lsnode/node/internal/database/dbfile"
)

// host describes one member that stores databases. The primary collects one per member to decide whose existing
// file becomes a new database.
type host struct {
	id, name string
	self     bool
	eligible bool // The host can become primary.
	// err is set if the primary could not find out whether this host has a file for the database.
	err error
	report
}

// Holder identifies the host whose SQLite file will be the initial content of a new database, if that is not
// this host. Only a primary can start replicating a file, so that host must become primary. The zero value
// means that there is no such host.
type Holder struct {
	ID string
	// Chosen is set if the operator selected this host's file as the initial content of the database.
	Chosen bool
}

// verdict is the primary's decision on where a new database gets its initial content. Any host may already have
// a file for it. The zero value means that the primary uses its own file.
type verdict struct {
	source Holder
	// wait explains why the new database's initial file cannot be selected yet, and what the operator can do.
	// It is empty if nothing blocks the selection.
	wait string
	// conflict is set if the hosts have different files for the new database, so the operator must choose one.
	conflict bool
}

// decide selects the host whose file becomes the initial content of a new database. The second argument is the
// stored state of an unfinished comparison of the hosts' files, or nil if there is none. During such a
// comparison, the decision waits until all hosts have joined and responded, or the operator chooses a host.
func decide(hosts []host, pending *dbfile.Comparison) verdict {
	holders := withRows(hosts)
	if i := slices.IndexFunc(holders, func(h host) bool { return h.Chosen }); i >= 0 {
		if holders[i].self {
			return verdict{}
		}
		return verdict{source: Holder{ID: holders[i].id, Chosen: true}}
	}
	own := slices.ContainsFunc(holders, func(h host) bool { return h.self })
	// If the operator has chosen any host, stop waiting for hosts that are absent. The chosen host may have no
	// data for this database, in which case another host's file is used.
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

// withRows returns the hosts whose existing file for the new database contains rows.
func withRows(hosts []host) []host {
	return slices.DeleteFunc(slices.Clone(hosts), func(h host) bool { return !h.Rows })
}

// incomplete explains why it is too early to choose a new database's initial content: a host that may have a
// file for it has not joined or responded. It returns "" if no host is missing. It also returns "" if the
// second argument is nil, which means that there is no need to wait for all hosts.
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
