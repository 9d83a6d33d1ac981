package initial

import (
	"context"
	"errors"
	"slices"

	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/internal/database"
	"github.com/lsnode/lsnode/node/internal/database/dbfile"
)

// The node-to-node methods. Earlier versions know none of them.
const (
	methodReport  = "node.initial.report"
	methodOutcome = "node.initial.outcome"
	methodChoose  = "node.initial.choose"
)

// request asks a host to describe its file of a database.
type request struct {
	Database string `json:"database"`
	Freeze   bool   `json:"freeze,omitempty"` // lock the file, if it has rows, and describe it in the response
}

// report is a host's description of its file of a database.
type report struct {
	Logged bool `json:"logged,omitempty"` // the host has a log of the database
	Rows   bool `json:"rows,omitempty"`   // the host has no log, but a file with rows
	Chosen bool `json:"chosen,omitempty"` // an operator's command that chooses this host is running
	// Set if the request asked to lock the file and the file has rows.
	File    *dbfile.InitialFile `json:"file,omitempty"`
	Pending *dbfile.Comparison  `json:"pending,omitempty"`
}

// outcome is the result of one call of [Files.Compare] on the primary. The primary sends it to the other
// hosts, so that they can record it and show it in their status.
type outcome struct {
	Database string `json:"database"`
	// The comparison that hosts must record, or nil if it has ended.
	Pending  *dbfile.Comparison `json:"pending,omitempty"`
	Wait     string             `json:"wait,omitempty"` // why no host's file can become the database yet
	Conflict bool               `json:"conflict,omitempty"`
	Blocking bool               `json:"blocking,omitempty"`
}

// Handle registers the RPC methods. It must be called before [quorum.Responder.Handle], because a node that
// serves only the latter's methods is assumed to run an earlier version.
func (f *Files) Handle() {
	server := f.Cluster.Server
	server.Handle(methodReport, member.Method(func(_ context.Context, _ string, r request) (report, error) {
		// Use f.ctx, because reading a large file may outlast the request. A later request gets the result.
		return f.report(f.ctx, r)
	}))
	server.Handle(methodOutcome, member.Method(func(_ context.Context, _ string, o outcome) (member.Empty, error) {
		return member.Empty{}, f.accept(o)
	}))
	server.Handle(methodChoose, member.Method(func(ctx context.Context, _ string, _ member.Empty) (member.Empty, error) {
		return member.Empty{}, f.chooseOwn(ctx)
	}))
}

// configured returns the named database if it is configured on this host and has not been unregistered, or
// nil.
func (f *Files) configured(name string) (*database.Database, error) {
	if _, ok := f.Databases.Registry.Local()[name]; !ok || f.Cluster.State().IsUnregistered(name) {
		return nil, nil
	}
	return f.Databases.Get(name)
}

// report describes this host's file of a database.
func (f *Files) report(ctx context.Context, r request) (own report, err error) {
	if !f.Shared.TXLog.Last(r.Database).IsZero() {
		return report{Logged: true}, nil
	}
	d, err := f.configured(r.Database)
	if d == nil {
		return own, err
	}
	if _, busy := f.reading.LoadOrStore(d.Name, true); busy {
		return own, errors.New("it is still reading its file")
	}
	defer f.reading.Delete(d.Name)
	own.Chosen = f.isChosen(d.Name)
	if own.Pending, err = d.Comparison(); err != nil {
		return own, err
	}
	if own.Rows = d.Unadopted(ctx); own.Rows && r.Freeze {
		file, err := d.FreezeInitial(ctx)
		if err != nil {
			return own, err
		}
		own.File = &file
	}
	return own, ctx.Err() // If ctx was canceled, Rows may wrongly be false, so return the error.
}

// accept stores, on a follower, the result of the primary's file comparison. It shows the result in the
// status only until the database is registered, because the database's worker sets the status from then on.
func (f *Files) accept(o outcome) error {
	d, err := f.configured(o.Database)
	if d == nil {
		return err
	}
	if !slices.Contains(f.Cluster.State().Databases, d.Name) {
		d.Progress.SetState(api.StateFenced, o.err())
	}
	return record(d, o)
}

func record(d *database.Database, o outcome) error {
	if o.Pending == nil {
		return d.EndComparison()
	}
	return d.RecordComparison(*o.Pending)
}
