package verify

import (
	"context"
	"errors"

	"github.com/lsnode/lsnode/internal/core/database"
	"github.com/lsnode/lsnode/internal/core/database/dbfile"
)

// errSole reports that a damaged file on the primary cannot be repaired. A primary must become a follower
// before its file is repaired, but no other node can take over its role.
var errSole = errors.New("no other node can take over as primary and repair this node's file; " +
	"run lsnode rollback to restore the database from the archive")

// repair starts to repair a database's damaged pages, and may return before the work is done.
//
// A file cannot be repaired while applications write to it. A primary therefore just tries to hand over its
// role, and is repaired later as a follower.
func (v *Verifier) repair(ctx context.Context, d *database.Database, found *dbfile.Report) error {
	if r := v.Roles.Session(); r != nil {
		if r.Sole() {
			return errSole
		}
		term, cancel := r.Within(ctx)
		defer cancel()
		return r.HandOver(term)
	}
	if done, follows := v.follower.RepairPages(d, found); follows {
		if done != nil {
			// Limit the wait, because the goroutine that repairs the database may stop without signaling
			// completion.
			bounded, cancel := context.WithTimeout(ctx, dbfile.SettleWait)
			defer cancel()
			select {
			case <-done:
			case <-bounded.Done():
			}
		}
		return nil
	}
	return errors.New("no primary is known")
}
