package status

import (
	"slices"

	"github.com/lsnode/lsnode/internal/core/health"
	"github.com/lsnode/lsnode/node/api"
)

// malformed records the databases in which the structure check has found damage. Their replicas and backups have the same
// damage, so this is not an error of the database, on which probes and elections would act.
func (f *findings) malformed(all []api.Database) {
	first := slices.IndexFunc(all, func(db api.Database) bool { return db.Structure.Failing() })
	if first < 0 {
		return
	}
	remedy := health.MalformedRemedy(all[first].Name, all[first].Structure.Detail, all[first].Structure.RestoreTXID)
	f.databases(all, health.KindDamage, false, remedy, func(db api.Database) string {
		if !db.Structure.Failing() {
			return ""
		}
		return "is malformed: " + db.Structure.Detail
	})
}
