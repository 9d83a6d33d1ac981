package daemon

// This file serves the syncs that applications request, over HTTP or through [Running.Sync].

import (
	"context"
	"errors"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/internal/core/confirm"
	"github.com/lsnode/lsnode/internal/core/database"
	"github.com/lsnode/lsnode/internal/core/database/catalog"
	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/replication"
	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/internal/handover"
	"github.com/lsnode/lsnode/walstream/capture"
)

// httpBackend is the node as its HTTP API uses it.
type httpBackend struct {
	*Node
	*readiness
	*registrar
}

func newHTTPBackend(n *Node) httpBackend { return httpBackend{n, &n.readiness, &n.registrar} }

// Sync implements [httpapi.Backend]. Its error is a [*confirm.Failure]. If the request names the file of another database,
// Sync applies to that database instead.
func (b httpBackend) Sync(ctx context.Context, name string) (api.Synced, error) {
	name = b.commits.databaseOf(confirm.FileOf(ctx), name)
	synced, err := b.confirmer.SyncOnceAdopted(ctx, name)
	if err != nil {
		return synced, &confirm.Failure{Err: err, Evidence: b.commits.evidence(name, err)}
	}
	synced.File = b.commits.fileID(name)
	return synced, nil
}

// commitChecker finds out whether an application's commit is durable, also if a switchover has interrupted its sync.
type commitChecker struct {
	cluster   *cluster.Cluster
	registry  *catalog.Registry
	databases *catalog.Set
	confirmer *replication.Syncer
	handover  *handover.Coordinator
	roles     *role.Roles

	fileOwners catalog.FileOwners
}

// fileID returns the [confirm.FileID] of a database's file.
func (c *commitChecker) fileID(name string) string {
	path, _ := c.databases.Registry.Lookup(name)
	return confirm.FileID(path)
}

// databaseOf returns the replicated database that has the given file. It returns expected if there is none.
func (c *commitChecker) databaseOf(file confirm.File, expected string) string {
	if file.ID == "" || file.ID == c.fileID(expected) {
		return expected
	}
	if c.roles.Session() != nil {
		c.databases.Discover() // The commit may have created the file.
	}
	if name := c.fileOwners.NameOf(c.registry, file); name != "" && !c.databases.Unregistered(name) {
		return name
	}
	return expected
}

// confirmCommit waits until the commit with the given start is durable on a quorum, and returns a bookmark that covers it.
func (c *commitChecker) confirmCommit(ctx context.Context, name string, start time.Time) (string, error) {
	var synced api.Synced
	handedOver, err := confirm.Await(ctx, start, func() confirm.Response {
		r := confirm.Response{Sent: time.Now()}
		if synced, r.Err = c.confirmer.SyncOnceAdopted(ctx, name); r.Err != nil {
			r.Evidence = c.evidence(name, r.Err)
		}
		r.OpenMS = synced.OpenMS
		r.Received = time.Now()
		return r
	})
	switch {
	case errors.Is(err, confirm.ErrInterrupted):
		return "", classifiedError{err, api.ErrUnconfirmed}
	case err != nil:
		return "", err
	case handedOver != nil:
		return handedOver.Bookmark, nil
	}
	return synced.Bookmark, nil
}

// evidence returns what this node knows about a database's commits after a sync has failed with err.
func (c *commitChecker) evidence(name string, err error) confirm.Evidence {
	d := c.databases.Known(name)
	if d == nil {
		return confirm.Evidence{}
	}
	// In the opposite order, both checks could miss a switchover that completes between them.
	pending := c.outcomePending(d, err)
	if period := c.handedOver(d); period != nil {
		return confirm.Evidence{HandedOver: period}
	}
	return confirm.Evidence{Pending: pending}
}

// outcomePending reports whether a sync may have failed only because this primary is opening or handing over the
// database. A file is writable shortly before its capture starts, and fenced shortly before its handover is recorded.
func (c *commitChecker) outcomePending(d *database.Database, err error) bool {
	term := c.roles.Session()
	if term == nil {
		return false
	}
	if term.Phase.HandingOver() {
		return true
	}
	notCapturing := errors.Is(err, api.ErrNotServed) || errors.Is(err, capture.ErrFenced)
	return notCapturing && d.Progress.State().Replicated() && !d.Unexplained()
}

// handedOver returns the period whose commits the last switchover has put on a quorum, or nil. Package confirm explains
// why that is safe.
func (c *commitChecker) handedOver(d *database.Database) *confirm.Period {
	end, from, until, ok := d.Handover.Period()
	if !ok {
		return nil
	}
	successor, ok := c.handover.QuorumPartner(uint64(end.Epoch))
	if !ok {
		return nil
	}
	now := dbfile.Clock()
	return &confirm.Period{
		StartedAgo: time.Duration(now - from), EndedAgo: time.Duration(now - until), File: confirm.FileID(d.Path),
		Bookmark: end.Bookmark(), TXID: end.TXID.String(), Nodes: c.roles.NodeNames([]string{c.cluster.Self(), successor}),
	}
}
