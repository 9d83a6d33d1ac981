package verify

// This file decides when a node checks the structure of a database.

import (
	"context"
	"slices"
	"time"

	"github.com/lsnode/lsnode/cluster/rpc"
	"github.com/lsnode/lsnode/internal/core/database"
	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/database/structure"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/coalesce"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/walstream"
)

// MethodStructure is the RPC that asks a node about its structure checks of a database.
const MethodStructure = "node.structure"

// repeatPoll is how often a node looks for findings and rollbacks that are due for a check.
const repeatPoll = 2 * time.Second

// Node lists what the structure check needs from the node that it runs in.
type Node struct {
	// Stopping reports whether the shutdown has started.
	Stopping func() bool
	// FindRestorePoint returns the archive's last restore point at or before a transaction, or an error of package
	// restore. Without an archive, that is restore.ErrNoDatabase.
	FindRestorePoint func(ctx context.Context, database string, txid walstream.TXID) (walstream.Position, error)
}

type structureRequest struct {
	Database string `json:"database"`
}

type structureResponse struct {
	Audits bool             `json:"audits"`           // the node's audit checks the structure of its replica
	Intact []structure.Span `json:"intact,omitempty"` // see [structure.Record]
}

// HandleStructure serves [MethodStructure].
func (v *Verifier) HandleStructure(_ context.Context, _ string, body []byte) (any, error) {
	var request structureRequest
	if err := rpc.Decode(body, &request); err != nil {
		return nil, err
	}
	d := v.Databases.Known(request.Database)
	if d == nil {
		return structureResponse{}, nil
	}
	return structureResponse{Audits: v.Config.AuditInterval > 0 && d.Progress.Readable(), Intact: d.Structure.Get().Intact}, nil
}

// askPeers returns the responses of the other permanent nodes to [MethodStructure].
func (v *Verifier) askPeers(ctx context.Context, name string) (responses []structureResponse) {
	for _, id := range v.LivePermanentPeers() {
		var resp structureResponse
		step, cancel := context.WithTimeout(ctx, requestTimeout)
		if v.Cluster.Call(step, id, MethodStructure, structureRequest{Database: name}, &resp) == nil {
			responses = append(responses, resp)
		}
		cancel()
	}
	return responses
}

// auditStructure checks a database whose checksums have just passed, if it is due. A primary leaves that to its followers,
// which have the same pages. An ephemeral replica would repeat the others' work at each start.
func (v *Verifier) auditStructure(ctx context.Context, d *database.Database) error {
	at, _ := d.Progress.Position()
	if v.Config.Ephemeral || !d.Progress.State().Served() {
		return nil
	}
	if record := d.Structure.Get(); !record.AuditDue(at.Checksum, time.Now()) {
		if record.Checksum == at.Checksum {
			return nil
		}
		return d.Structure.ObserveSchema(ctx)
	}
	if v.Session() != nil && slices.ContainsFunc(v.askPeers(ctx, d.Name), func(r structureResponse) bool { return r.Audits }) {
		v.updateStructure(d, structure.Record.Spared)
		return nil
	}
	return v.checkInBackground(ctx, d)
}

// RepeatFindings checks malformed and rolled-back databases when they are due, until ctx is done. It works on any role and
// without the audit, because only a node's own check can clear its finding.
func (v *Verifier) RepeatFindings(ctx context.Context) error {
	for backoff.Until(ctx, coalesce.After(repeatPoll)) {
		for _, d := range v.Databases.All() {
			v.observeNewSchema(ctx, d)
			if !d.Structure.RepeatDue() || v.Stopping() {
				continue
			}
			if err := v.checkInBackground(ctx, d); err != nil {
				v.Shared.Logger.Debug("repeat the structure check", "database", d.Name, "error", err)
			}
		}
	}
	return nil
}

// observeNewSchema notes a database's schema cookie for the first time, without waiting for the audit. Otherwise the first pass
// would vouch only for its own transaction, which is rarely a restore point.
func (v *Verifier) observeNewSchema(ctx context.Context, d *database.Database) {
	audits := v.Config.AuditInterval > 0 && !v.Config.Ephemeral
	if !audits || !d.Structure.Get().CookieSince.IsZero() || !d.Progress.State().Served() || v.Stopping() {
		return
	}
	if at, _ := d.Progress.Position(); at.TXID == 0 {
		return
	}
	if err := d.Structure.ObserveSchema(ctx); err != nil {
		v.Shared.Logger.Debug("note the schema cookie", "database", d.Name, "error", err)
	}
}

// checkInBackground runs a check that no operator has requested. The checksums may have passed a day ago, so after a new
// finding it verifies them again. If the disk has caused the damage, that repairs it, and the repair causes another check.
func (v *Verifier) checkInBackground(ctx context.Context, d *database.Database) error {
	v.background.Lock()
	defer v.background.Unlock()
	if err := v.checkStructure(ctx, d); err != nil {
		return err
	}
	checked := d.Structure.Get()
	if checked.Finding == "" || checked.Replicated || checked.Interrupted {
		return nil
	}
	found, _, err := v.Check(ctx, d, dbfile.AtHalfSpeed)
	if err == nil && found.Count() == 0 {
		v.updateStructure(d, func(r structure.Record) structure.Record { return r.Confirm(checked.Sites) })
	}
	return err
}

// updateStructure changes a database's record. A change that is not stored still applies until the node stops.
func (v *Verifier) updateStructure(d *database.Database, change func(structure.Record) structure.Record) {
	if err := d.Structure.Update(change); err != nil {
		v.Shared.Logger.Warn("cannot store the result of the structure check", "database", d.Name, "error", err)
	}
}

// requestedStructure checks a database for an operator, right after its checksums have passed.
func (v *Verifier) requestedStructure(ctx context.Context, d *database.Database) *api.Structure {
	if err := v.checkStructure(ctx, d); err != nil {
		return notChecked(d, err.Error())
	}
	checked := d.Structure.Get()
	if checked.Finding != "" && checked.NotChecked == "" {
		v.updateStructure(d, func(r structure.Record) structure.Record { return r.Confirm(checked.Sites) })
	}
	return checked.Status()
}

// notChecked returns the result of a requested check that has no outcome. An earlier finding still stands.
func notChecked(d *database.Database, reason string) *api.Structure {
	record := d.Structure.Get()
	record.At, record.DurationMS, record.NotChecked = time.Now(), 0, reason
	return record.Status()
}

// checkStructure runs one check, and records its result. After an error, there has been no check.
func (v *Verifier) checkStructure(ctx context.Context, d *database.Database) error {
	term := v.Session()
	err := d.Structure.Run(ctx, func() string {
		switch {
		case v.Stopping():
			return "a stop"
		case v.Session() != term, term != nil && term.Phase.Leaving():
			return "a change of primary"
		}
		return ""
	})
	if err != nil {
		return err
	}
	checked := d.Structure.Get()
	if checked.Finding == "" || checked.Interrupted {
		return nil
	}
	intact := v.findIntact(ctx, d)
	v.updateStructure(d, func(r structure.Record) structure.Record { return r.Advise(intact) })
	return nil
}
