package archiving

import (
	"cmp"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/node/api"
)

// CombineStatus merges the statuses of the destinations, given in configuration order, into the status of
// the archive. A database's progress is that of the most advanced destination, because it can be restored
// that far. The overall state is that of the worst destination, because that one needs attention.
func CombineStatus(places []api.ArchivePlace) api.Archive {
	first := places[0]
	if len(places) == 1 {
		return api.Archive{URL: first.URL, State: first.State, Reason: first.Reason, Databases: first.Databases,
			Retention: first.Retention}
	}
	all := api.Archive{URL: first.URL, State: first.State, Places: places, Retention: first.Retention}
	for _, p := range places[1:] {
		if p.Retention != nil && p.Retention.Held {
			all.Retention = p.Retention
		}
		all.State = worse(all.State, p.State)
	}
	for i, db := range first.Databases {
		rows := []api.ArchiveDatabase{db}
		for _, p := range places[1:] {
			rows = append(rows, p.Databases[i])
		}
		all.Databases = append(all.Databases, combineDatabaseStatus(places, rows))
	}
	return all
}

// AddDatabaseStatus adds a database in the given state to a destination's status. If that state is worse
// than the destination's, it replaces the destination's state and clears the old reason.
func AddDatabaseStatus(p *api.ArchivePlace, db api.ArchiveDatabase, state api.ArchiveState) {
	if worse(p.State, state) != p.State {
		p.Reason = ""
	}
	p.Databases, p.State = append(p.Databases, db), worse(p.State, state)
}

// worse returns the state that needs more attention.
func worse(a, b api.ArchiveState) api.ArchiveState {
	order := []api.ArchiveState{api.ArchiveOff, api.ArchiveOK, api.ArchiveUnknown, api.ArchiveLagging, api.ArchiveFailing}
	return slices.MaxFunc([]api.ArchiveState{a, b}, func(a, b api.ArchiveState) int {
		return cmp.Compare(slices.Index(order, a), slices.Index(order, b))
	})
}

// combineDatabaseStatus merges the statuses of one database. rows has one entry per destination.
func combineDatabaseStatus(places []api.ArchivePlace, rows []api.ArchiveDatabase) api.ArchiveDatabase {
	// TXIDs are fixed-width hexadecimal or empty, so they can be compared as strings.
	best := slices.MaxFunc(rows, func(a, b api.ArchiveDatabase) int {
		return cmp.Or(cmp.Compare(a.TXID, b.TXID), cmp.Compare(b.Backlog, a.Backlog))
	})
	proven := slices.MaxFunc(rows, func(a, b api.ArchiveDatabase) int {
		return cmp.Or(cmp.Compare(a.ProvenTXID, b.ProvenTXID), cmp.Compare(a.ProvenAt, b.ProvenAt))
	})
	best.ProvenTXID, best.ProvenAt = proven.ProvenTXID, proven.ProvenAt
	tested := slices.MaxFunc(rows, func(a, b api.ArchiveDatabase) int {
		return cmp.Or(cmp.Compare(a.TestedTXID, b.TestedTXID), cmp.Compare(a.TestedAt, b.TestedAt))
	})
	best.TestedTXID, best.TestedAt = tested.TestedTXID, tested.TestedAt
	var errs, warnings []string
	for i, row := range rows {
		if row.Warning != "" {
			warnings = append(warnings, places[i].URL+": "+row.Warning)
		}
		if row.Error != "" {
			errs = append(errs, places[i].URL+": "+row.Error)
		}
	}
	best.Error, best.Warning = strings.Join(errs, "\n"), strings.Join(warnings, "\n")
	return best
}
