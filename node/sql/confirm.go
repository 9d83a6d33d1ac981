package sql

import (
	"context"
	"errors"
	"fmt"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/sql/hrana"
	"github.com/lsnode/lsnode/walstream"
)

// outcomeUnknown returns the error for a request that may or may not have taken effect.
func outcomeUnknown(why error) *hrana.Error {
	return &hrana.Error{Code: hrana.OutcomeUnknown,
		Message: fmt.Sprintf("the outcome of this request is unknown: %v; check whether it took effect before you retry it", why)}
}

// awaitDurable waits until a request's commit is as durable as the client asked, and returns nil on success.
//
// If a wait for a quorum fails, awaitDurable tries to ask the current primary whether the commit survived. It
// reports a lost commit as TRANSACTION_LOST, and any remaining doubt as OUTCOME_UNKNOWN.
//
// That question is skipped when the commit's position is unknown. It is also skipped when the client required
// archiving, because a surviving commit is not necessarily archived.
func (s *Service) awaitDurable(ctx context.Context, q api.SQLRequest, out *outcome) *hrana.Error {
	waiting, cancel := context.WithTimeout(ctx, primaryTimeout)
	defer cancel()
	err := out.confirm(waiting)
	if err == nil {
		return nil
	}
	if out.at.IsZero() || q.Archived || q.NoWait {
		return outcomeUnknown(err)
	}
	kept, askErr := atPrimary(ctx, s, func(primary string) (bool, error) {
		if primary == s.Cluster.Self() {
			return s.survived(ctx, q.Database, out.at)
		}
		return s.askSurvived(ctx, primary, q.Database, out.at)
	})
	switch {
	case askErr != nil:
		// Report the original failure, err, and leave out askErr. The text of askErr may say "nothing was
		// changed", and the client would wrongly conclude that its commit had no effect.
		return outcomeUnknown(fmt.Errorf("it was committed on the primary, but no quorum confirmed the commit: %w", err))
	case !kept:
		return &hrana.Error{Code: hrana.TransactionLost,
			Message: "the commit was lost in a failover, and none of its changes remain; retry the whole transaction"}
	}
	return nil
}

// survived reports whether the commit at the given position is part of this primary's history, and so was not
// lost in a failover. Before returning true, it waits until the commit is durable on a quorum.
func (s *Service) survived(ctx context.Context, name string, at walstream.Position) (bool, error) {
	if s.writable(false) == nil {
		return false, errRefused
	}
	ctx, cancel := context.WithTimeout(ctx, primaryTimeout)
	defer cancel()
	err := s.Databases.Wait(ctx, name, at)
	if errors.Is(err, api.ErrLineLost) {
		return false, nil
	}
	if err == nil {
		_, err = s.host.Sync(ctx, name)
	}
	if err != nil {
		return false, fmt.Errorf("%w: %w", errRefused, err)
	}
	return true, nil
}
