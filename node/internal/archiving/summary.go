package archiving

import (
	"cmp"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/node/api"
)

// Overall describes an archive of these places, the first one first. Where there are several, a
// database is archived as far as the place that has most of it: so far it can be restored. The state
// is that of the place which does worst, since somebody has to look after it.
func Overall(places []api.ArchivePlace) api.Archive {
	first := places[0]
	if len(places) == 1 {
		return api.Archive{URL: first.URL, State: first.State, Reason: first.Reason, Databases: first.Databases}
	}
	all := api.Archive{URL: first.URL, State: first.State, Places: places}
	for _, p := range places[1:] {
		all.State = worse(all.State, p.State)
	}
	for i, db := range first.Databases {
		rows := []api.ArchiveDatabase{db}
		for _, p := range places[1:] {
			rows = append(rows, p.Databases[i])
		}
		all.Databases = append(all.Databases, overall(places, rows))
	}
	return all
}

// Add adds a database in the given state to a destination. If that state is worse than the destination's, it
// replaces the destination's state, and the reason for that is dropped.
func Add(p *api.ArchivePlace, db api.ArchiveDatabase, state api.ArchiveState) {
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

// overall describes one database, of which there is a row for each place.
func overall(places []api.ArchivePlace, rows []api.ArchiveDatabase) api.ArchiveDatabase {
	// TXIDs are hexadecimal and of one length, or empty: their order is that of texts.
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
	var errs []string
	for i, row := range rows {
		if row.Error != "" {
			errs = append(errs, places[i].URL+": "+row.Error)
		}
	}
	best.Error = strings.Join(errs, "\n")
	return best
}
