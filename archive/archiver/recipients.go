package archiver

import (
	"context"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
)

// snapshotForNewRecipients requests a snapshot if a restore would need outdated encryption keys. Recipients are
// the public keys for which the archive is encrypted. With the new snapshot, restoring the newest state no
// longer needs the old keys.
//
// The request is made only once per database, unless the archiver is reset.
func (a *Archiver) snapshotForNewRecipients(ctx context.Context, s store.Store, d *Database, plan *restore.Plan) error {
	e, ok := store.FindCapability[store.Recipients](s)
	if !ok || d.rekeyRequested {
		return nil
	}
	for _, step := range plan.Steps {
		manifest := step.Folder.Folder.Manifest()
		current, err := e.Current(ctx, manifest)
		if err != nil {
			return fmt.Errorf("check the encryption recipients of %s: %w", manifest, err)
		}
		if current {
			continue
		}
		d.rekeyRequested = true
		a.cfg.Logger.Info("the archive's encryption recipients changed; continuing from a new snapshot",
			"database", d.name, "last", manifest)
		a.update(d, func(p *planner, now time.Time) { p.wantSnapshot(p.archived.TXID, now) })
		return nil
	}
	return nil
}
