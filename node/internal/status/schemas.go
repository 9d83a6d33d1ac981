package status

import (
	"github.com/lsnode/lsnode/internal/core/health"
	"github.com/lsnode/lsnode/node/api"
)

// unparsableSchemas records the databases whose schema lsnode's SQLite cannot parse. Every host has the same schema, so
// this is not an error of the database, on which probes and elections would act.
func (f *findings) unparsableSchemas(all []api.Database, errs map[string]error) {
	const remedy = "replication continues, but lsnode cannot run SQL on the file or check its integrity, " +
		"so recreate that object without this syntax, using the application's SQLite on the primary"
	f.databases(all, health.KindDatabase, false, remedy, func(db api.Database) string {
		return when(errs[db.Name] != nil, "has a schema that lsnode's SQLite cannot parse: %v", errs[db.Name])
	})
}
