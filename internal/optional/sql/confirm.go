package sql

import (
	"context"
	"errors"
	"fmt"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/database"
	"github.com/lsnode/lsnode/internal/core/httpapi"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/api/hrana"
	"github.com/lsnode/lsnode/walstream"
)

// outcomeUnknown returns the error for a request that may or may not have taken effect.
func outcomeUnknown(why error) *hrana.Error {
	return &hrana.Error{Code: hrana.OutcomeUnknown,
		Message: fmt.Sprintf("the outcome of this request is unknown: %v; repeat it if it is idempotent, "+
			"or else check whether it took effect, between BEGIN IMMEDIATE and COMMIT", why)}
}

// confirm waits until a request's commits on this node have reached the level that it asked for. They began at the
// [dbfile.Clock] time begun, and end at the position at, which is zero if unknown.
//
// If an earlier wait in the same term covers that position, confirm does not repeat it. A client that polls with
// writes that change nothing thus causes no fsyncs and no requests to the archive's store.
func (s *Service) confirm(ctx context.Context, q httpapi.SQLRequest, d *database.Database, begun int64, at walstream.Position) error {
	if q.NoWait {
		return nil
	}
	// The position may lack the commits if the file was fenced meanwhile, or has changes that the log lacks.
	exact := d.Handover.ClosedAt.Load() <= begun && !d.Unexplained()
	if !exact || !database.Covers(d.LastSync.Load(), at) {
		if _, err := s.host.Confirm(ctx, q.Database, begun); err != nil {
			return err
		}
	}
	if !q.Archived || exact && database.Covers(d.LastArchived.Load(), at) {
		return nil
	}
	return s.host.Archived(ctx, q.Database)
}

// survival says how many of a request's commits have survived a failover. The values are the response bodies of
// GET /keeps.
type survival string

const (
	survivedAll  survival = "true"
	survivedNone survival = "none"
	// survivedUnknown means that the failover may have kept all, some or none of the commits.
	survivedUnknown survival = "false"
)

// awaitDurable waits until a request's commits are as durable as the client asked, and returns nil on success.
//
// If a wait for a quorum fails, awaitDurable tries to ask the current primary whether the commits survived. It
// reports TRANSACTION_LOST only if all of them were lost, and any remaining doubt as OUTCOME_UNKNOWN.
//
// That question is skipped when the commit's position is unknown. It is also skipped when the client required
// archiving, because a surviving commit is not necessarily archived.
func (s *Service) awaitDurable(ctx context.Context, q httpapi.SQLRequest, out *outcome) *hrana.Error {
	waiting, cancel := context.WithTimeout(ctx, primaryTimeout)
	defer cancel()
	err := out.confirm(waiting)
	if err == nil {
		return nil
	}
	if out.at.IsZero() || q.Archived || q.NoWait {
		return outcomeUnknown(err)
	}
	kept, askErr := atPrimary(ctx, s, func(primary string) (survival, error) {
		if primary == s.Cluster.Self() {
			return s.survived(ctx, q.Database, out.after, out.at)
		}
		return s.askSurvived(ctx, primary, q.Database, out.after, out.at)
	})
	switch {
	case askErr != nil:
		// Report the original failure, err, and leave out askErr. The text of askErr may say "nothing was
		// changed", and the client would wrongly conclude that its commit had no effect.
		return outcomeUnknown(fmt.Errorf("it was committed on the primary, but no quorum confirmed the commit: %w", err))
	case kept == survivedAll:
		return nil
	case kept == survivedNone:
		return &hrana.Error{Code: hrana.TransactionLost,
			Message: "the commit was lost in a failover, and none of its changes remain; retry the whole transaction"}
	}
	return outcomeUnknown(errors.New("a failover may have kept all, some or none of its commits"))
}

// survived reports whether a request's commits are part of this primary's history. They are among the commits
// that follow the TXID after, up to the position at. Before returning survivedAll, it waits until they are durable
// on a quorum.
func (s *Service) survived(ctx context.Context, name string, after walstream.TXID, at walstream.Position) (survival, error) {
	if s.writable(false) == nil {
		return "", errRefused
	}
	ctx, cancel := context.WithTimeout(ctx, primaryTimeout)
	defer cancel()
	err := s.WaitVisible(ctx, name, at)
	if errors.Is(err, api.ErrLineLost) {
		return survivalBefore(s.Cluster.State().Timeline(), name, after, at), nil
	}
	if errors.Is(err, api.ErrUnconfirmed) {
		return survivedUnknown, nil
	}
	if err == nil {
		_, err = s.host.Sync(ctx, name)
	}
	if err != nil {
		return "", fmt.Errorf("%w: %w", errRefused, err)
	}
	return survivedAll, nil
}

// survivalBefore decides the fate of a request's commits, which follow the TXID after, when the position lost that
// includes them is not on the timeline.
//
// Losing that position does not mean that the commits were lost. The request may have committed more than once, and
// the position may include later commits of other writers.
func survivalBefore(line state.Timeline, name string, after walstream.TXID, lost walstream.Position) survival {
	if last, kept := line.BranchPoint(name, lost.Epoch); kept && last.TXID > after {
		return survivedUnknown
	}
	return survivedNone
}
