package status

import (
	"github.com/lsnode/lsnode/internal/core/health"
	"github.com/lsnode/lsnode/node/api"
)

// replaced records the databases whose file has recently been replaced or reset, so that the newest backup lacks earlier
// commits. Without an archive, the status only shows the warning, unless a loss has also undone commits on other nodes.
func (f *findings) replaced(st api.Status) {
	const remedy = "to keep the current content, run PRAGMA integrity_check on the file, and if it prints ok, " +
		"run lsnode accept there; going back also undoes all later commits; this problem ends a day after the change"
	f.databases(st.Databases, health.KindDatabase, false, remedy, func(db api.Database) string {
		spread := st.Archive.State != api.ArchiveOff || db.WarningCode == api.CodeCommitsLost && len(st.Nodes) > 1
		return when(db.Warning != "" && !renamedAside(db) && !abandoned(db) && spread, "may have lost commits: %s", db.Warning)
	})
	const abandonedRemedy = "if a volume is missing, stop the application and lsnode, and mount it; to keep the current content, " +
		"run PRAGMA integrity_check on the file, and if it prints ok, run lsnode accept there, which lets those commits expire"
	f.databases(st.Databases, health.KindDatabase, false, abandonedRemedy, func(db api.Database) string {
		return when(abandoned(db) && st.Archive.State != api.ArchiveOff, "may have lost commits: %s", db.Warning)
	})
}

// renamed records the databases whose replica has displaced a file that could not be quarantined.
func (f *findings) renamed(st api.Status) {
	const remedy = "inspect that file, and then run lsnode accept there; this problem ends a day after the change"
	f.databases(st.Databases, health.KindQuarantine, false, remedy, func(db api.Database) string {
		return when(renamedAside(db), "may have lost commits: %s", db.Warning)
	})
}

func renamedAside(db api.Database) bool { return db.WarningCode == api.CodeRenamedAside }

func abandoned(db api.Database) bool { return db.WarningCode == api.CodeAbandoned }
