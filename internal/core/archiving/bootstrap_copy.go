package archiving

// A rehearsal recovers from a copy of the archive, and adds its own epochs to that copy. Copying the archive to the same
// place again does not remove them, so the next recovery would restore the rehearsal's data.

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/restore"
)

// checkEpochsRecorded returns an error if a database would be restored from an epoch that the owner's record of its
// destination does not know. Every primary records its epoch before it uploads, so the record was overwritten since.
func (r *bootstrapRestore) checkEpochsRecorded(owners []DestinationOwner) error {
	for _, b := range r.planned {
		m := b.point.Plan.Manifest()
		for _, at := range owners {
			// Some older versions record no epoch. A recovery skips more than the margin, and an election fewer.
			if at.URL == b.point.Store.URL() && at.Owner.Epoch != 0 && uint64(m.Epoch) > at.Owner.Known()+layout.ResetSkip {
				return fmt.Errorf("archive %s mixes two histories, as if it was copied over an earlier rehearsal: its %s ends with "+
					"epoch %d, but a restore of %s would read %s; copy the archive to an empty place, or delete each database's "+
					"directories of later epochs; to recover that later history instead, pass --adopt-archive",
					at.URL, layout.ClusterKey, at.Owner.Epoch, m.Database, layout.EpochFolder(m.Database, m.Epoch, false).Prefix)
			}
		}
	}
	return nil
}

// warnOfNestedCopy warns if a destination contains another copy of the cluster's archive, which is what "cp -a" creates if its
// target exists. The check is only a hint, so it ignores failed requests.
func (r *bootstrapRestore) warnOfNestedCopy(ctx context.Context, at restore.Destination, cluster string) {
	st, err := at.Open(ctx)
	if err != nil {
		return
	}
	for o, err := range st.List(ctx, "", "", true) {
		name, directory := strings.CutSuffix(o.Key, "/")
		if err != nil || !directory || slices.Contains(r.archived, name) {
			continue
		}
		body, _, err := st.Get(ctx, o.Key+layout.ClusterKey, 0, layout.MaxManifest)
		if err != nil {
			continue
		}
		var record struct{ Cluster string }
		if json.NewDecoder(body).Decode(&record) == nil && record.Cluster == cluster {
			r.bootstrap.Logger.Warn("the archive contains another copy of itself, which is not restored; "+
				"if this is a repeated rehearsal, it has the earlier rehearsal's data; copy the archive to an empty place",
				"archive", st.URL(), "directory", o.Key)
		}
		_ = body.Close() // nothing was written
	}
}
