package daemon

import (
	"context"

	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/coalesce"
)

// watchSchemas checks that SQLite can parse each database's schema, until ctx is done. A read replica leaves that to the
// other hosts, which have the same schemas.
func (u *upkeep) watchSchemas(ctx context.Context) {
	if u.cfg.Nonvoter {
		return
	}
	for backoff.Until(ctx, coalesce.After(problemInterval)) {
		for _, d := range u.databases.All() {
			if u.shared.ChangingEpoch() { // a failover changes the version of every schema
				break
			}
			d.Schema.Poll(ctx)
		}
	}
}

// schemaErrors returns SQLite's error for each database whose schema it cannot parse.
func (u *upkeep) schemaErrors() map[string]error {
	errs := map[string]error{}
	for _, d := range u.databases.All() {
		if err := d.Schema.Err(); err != nil {
			errs[d.Name] = err
		}
	}
	return errs
}
