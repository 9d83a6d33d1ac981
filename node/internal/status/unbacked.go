package status

// This file reports the files whose writes do not reach the backup that the operator relies on, although the archive is healthy.

import (
	"slices"

	"github.com/lsnode/lsnode/internal/core/database/catalog"
	"github.com/lsnode/lsnode/internal/core/health"
	"github.com/lsnode/lsnode/internal/sys/shellword"
	"github.com/lsnode/lsnode/node/api"
)

// renamedFiles records the registered databases whose file now has another name.
func (f *findings) renamedFiles(st api.Status, all []catalog.Renamed) {
	const page = `see "If a file gets a new name" in docs/reference/databases.md`
	for _, r := range all {
		remedy := "to keep the name " + r.New + ", use it on every host and in your scripts, run lsnode unregister " +
			shellword.Arguments(r.Old, "") + ", and export site.json again; to return to " + r.Old + " with the newer rows, " + page
		refused := slices.ContainsFunc(st.Databases, func(db api.Database) bool { return db.Name == r.New && db.State == api.StateRefused })
		if refused || !r.NewRegistered { // unregistering the old name would end the only working database
			remedy = r.New + " is not replicated here, so restart " + f.node + " with --db " + shellword.Quote(r.Old+"="+r.Path) +
				" instead; before you change the name again, " + page
		}
		f.add(health.KindDatabase, false, remedy,
			"%s on %s was database %s and is now %s, so its writes no longer reach %s or that database's backup",
			r.Path, f.node, r.Old, r.New, r.Old).Code = health.CodeRenamed
	}
}

// skippedFiles records the files of the databases that a disaster recovery has left out.
func (f *findings) skippedFiles(all []catalog.Skipped) {
	for _, db := range all[:min(len(all), maxNamedDatabases)] {
		remedy := `to keep its archived rows, follow "Bring back a skipped database" in docs/reference/recovery.md; ` +
			"to make the primary's file the newest backup, even if it is empty, run lsnode register " +
			shellword.Arguments(db.Name+"="+db.Path, "") + " on the primary; if it needs no backup, run lsnode unregister " +
			shellword.Arguments(db.Name, "") + when(db.HasFlag, ", or restart %s without that --db", f.node)
		f.add(health.KindDatabase, false, remedy,
			"%s on %s is neither replicated nor backed up, because a recovery has skipped database %s",
			db.Path, f.node, db.Name).Code = health.CodeSkipped
	}
}
