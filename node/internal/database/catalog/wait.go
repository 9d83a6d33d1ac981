package catalog

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/internal/backoff"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/walstream"
)

// ErrWitness indicates that an operation needs a database, but this node is a witness.
var ErrWitness = errors.New("this node is a witness and stores no databases")

// WritablePollInterval is how often to check whether all databases are writable. No notification reports
// that change, so waiters must poll.
const WritablePollInterval = 10 * time.Millisecond

// relistInterval is how often AwaitWritable rechecks all databases. In between, it saves work by polling just
// one database that is not writable yet. Without the recheck, it could wait forever if that database were
// removed.
const relistInterval = 200 * time.Millisecond

// Wait blocks until local readers see the given position of a database. It fails if the database is
// unknown, the position was lost in a failover, or ctx is done.
func (s *Set) Wait(ctx context.Context, name string, pos walstream.Position) error {
	d := s.Known(name)
	if d == nil && s.Config.Witness {
		return fmt.Errorf("wait for %s: %w here: %w; use another node", name, api.ErrUnknownDatabase, ErrWitness)
	}
	if d == nil {
		return fmt.Errorf("wait for %s: %w", name, api.ErrUnknownDatabase)
	}
	for {
		state := s.Cluster.Changed()
		visible, advanced := d.Progress.Position()
		switch {
		case !s.Cluster.State().Line().OnLine(name, pos):
			return fmt.Errorf("wait for %s of %s: %w", pos, name, api.ErrLineLost)
		case visible.Compare(pos) >= 0:
			return nil
		}
		select {
		case <-advanced:
		case <-state:
		case <-ctx.Done():
			return fmt.Errorf("wait for %s of %s: the visible position is %s: %w", pos, name, visible, ctx.Err())
		}
	}
}

// AwaitWritable blocks until [Set.Writable] holds and returns true, or returns false when ctx is done.
func (s *Set) AwaitWritable(ctx context.Context) bool {
	closed, listed := s.lastPending(), time.Now()
	for closed != "" {
		if !backoff.Sleep(ctx, WritablePollInterval) {
			return false
		}
		if !s.isPending(closed) || time.Since(listed) > relistInterval {
			closed, listed = s.lastPending(), time.Now()
		}
	}
	return ctx.Err() == nil
}
