package daemon

import (
	"context"
	"errors"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/internal/core/database"
	"github.com/lsnode/lsnode/internal/core/ledger"
	"github.com/lsnode/lsnode/internal/core/replication/quorum"
	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/stream"
)

// newSession builds the state of a term as primary. The term lasts as long as ctx, which end cancels.
func (n *Node) newSession(ctx context.Context, end func(), r cluster.PrimaryTerm, publisher *stream.Publisher) *role.Session {
	endBecause := func(why error) {
		if !errors.Is(why, errArchiveSettings) {
			n.log.Error("this node is ending its term as primary because of an error", "epoch", r.Epoch, "error", why)
		}
		end()
	}
	first := role.NewFirstWrite()
	current := &role.Session{Ctx: ctx, End: endBecause, Silent: r.Silent, First: first, Began: time.Now(),
		Session: n.newDatabaseSession(r, publisher, first.Record, endBecause)}
	// The barrier and the archiver refer to the session, so they are built last.
	current.Barrier = n.newBarrier(current, r)
	current.OneCopy = n.newOneCopy(current, r)
	var err error
	if current.Archiver, err = n.archives().NewArchiver(current); err != nil {
		n.log.Error("cannot start the archiver; this node will not archive during this term as primary",
			"epoch", r.Epoch, "error", err)
	}
	return current
}

// newDatabaseSession returns the part of a term's session that its databases use.
func (n *Node) newDatabaseSession(r cluster.PrimaryTerm, publisher *stream.Publisher, onWrite func(),
	end func(error)) *database.Session {
	epoch := walstream.Epoch(r.Epoch)
	return &database.Session{
		Epoch: epoch, AfterSwitchover: r.Chosen, Publisher: publisher, OnWrite: onWrite,
		Phase:  database.Phase{OnInvalid: end}, // logs the error, and the end of the term fences the databases
		Ledger: ledger.New(epoch, n.heartbeats.Ends().Positions),
		Deltas: n.stream.HasReadReplica, LogStalled: n.logStalled,
		Valid: func() bool { return r.Lease.Valid() && !n.shared.Guard.Fenced(r.Epoch) },
		Register: func(ctx context.Context, db string) error {
			return n.cluster.BeginDatabase(ctx, db, n.databases.FileName(db), r.Epoch)
		},
		Registered: func(db string) bool {
			s := n.cluster.State()
			return s.IsRegistered(db) || s.IsUnregistered(db)
		},
		Newest:    func(ctx context.Context, db string) error { return n.resumeDatabase(ctx, r, db) },
		Changed:   n.cluster.Changed,
		Sole:      n.cluster.SoleVoter,
		Compare:   n.compareFiles,
		Abandoned: n.abandoned, Withdraw: n.withdraw,
		HandOver: func(ctx context.Context) error { return n.others.HandOverTo(ctx, "") },
		Fetch:    func(ctx context.Context, d *database.Database) error { return n.others.FetchMissing(ctx, d, r) },
		Restore: func(ctx context.Context, d *database.Database) error {
			return n.archives().RestoreMissing(ctx, epoch, d)
		},
	}
}

// resumeDatabase lets the term continue a database that its election did not cover, unless another node is ahead.
func (n *Node) resumeDatabase(ctx context.Context, r cluster.PrimaryTerm, db string) error {
	if _, promoted := r.Start[db]; promoted || n.shared.TXLog.Last(db).Epoch == walstream.Epoch(r.Epoch) {
		return nil
	}
	if err := n.others.CheckNoneAhead(ctx, db); err != nil {
		return err
	}
	return n.cluster.ResumeDatabase(ctx, db, r.Epoch, n.shared.TXLog.Last(db))
}

// newBarrier returns the barrier at which a term's syncs wait for a quorum, which may include the archive's vote.
func (n *Node) newBarrier(current *role.Session, r cluster.PrimaryTerm) *quorum.Barrier {
	request, await := n.vote.BeginTerm(current)
	b := quorum.NewBarrier(current.Epoch, n.cluster.Self(), r.Voters, request)
	b.Await = await
	b.DataVoters = func(voters []string) []string { return n.cluster.State().Keepers(voters) }
	b.Replicated = func(db string) bool { return n.cluster.State().IsRegistered(db) }
	b.Deleted = func(db string, pos walstream.Position) bool { return n.cluster.State().Timeline().IsDeleted(db, pos) }
	b.CheckReachable = func(have, voters []string) error { return n.checkEnoughReplicas(r.Silent, have, voters) }
	return b
}
