package catalog

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/internal/host/backoff"
	"github.com/lsnode/lsnode/walstream"
)

// ErrWitness says that something takes databases.
var ErrWitness = errors.New("this node is a witness and keeps no databases")

// OpenLook is how often it is looked whether all databases are open, of which nobody is told.
const OpenLook = 10 * time.Millisecond

// listAgain is how long one database that is still closed is enough to look at: of thousands the last
// by name is mostly opened last. It may be none of this node's by then.
const listAgain = 200 * time.Millisecond

// Wait returns once readers here see a position of a database, as [api.Backend] has it.
func (s *Set) Wait(ctx context.Context, name string, pos walstream.Position) error {
	d := s.Known(name)
	if d == nil && s.Config.Witness {
		return fmt.Errorf("wait for %s: %w here: %w: ask another node", name, api.ErrUnknownDatabase, ErrWitness)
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
			return fmt.Errorf("wait for %s of %s: it shows %s: %w", pos, name, visible, ctx.Err())
		}
	}
}

// AwaitWritable returns true once every database that can be is open for writing,
// false when ctx ends.
func (s *Set) AwaitWritable(ctx context.Context) bool {
	closed, listed := s.lastClosed(), time.Now()
	for closed != "" {
		if !backoff.Sleep(ctx, OpenLook) {
			return false
		}
		if !s.isClosed(closed) || time.Since(listed) > listAgain {
			closed, listed = s.lastClosed(), time.Now()
		}
	}
	return ctx.Err() == nil
}
