package role

import (
	"cmp"
	"context"
	"fmt"

	"github.com/lsnode/lsnode/internal/core/database/catalog"
	"github.com/lsnode/lsnode/internal/core/replication/fate"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/walstream"
)

// MethodLatest is the RPC method that returns the primary's [Latest] for a database name.
const MethodLatest = "node.latest"

// Latest is the primary's knowledge of a database, which no other node's can be ahead of.
type Latest struct {
	Epoch      walstream.Epoch `json:"epoch"` // the primary's
	Registered bool            `json:"registered"`
}

// askPrimary fails unless a primary responds.
func (r *Roles) askPrimary(ctx context.Context, name string) (latest Latest, err error) {
	primary := r.Primary()
	if primary == "" || primary == r.Cluster.Self() {
		return r.HandleLatest(ctx, primary, name)
	}
	err = r.Cluster.Call(ctx, primary, MethodLatest, name, &latest)
	return latest, err
}

// HandleLatest handles [MethodLatest]. The lease proves that no other node has become primary.
func (r *Roles) HandleLatest(_ context.Context, _, name string) (Latest, error) {
	if !r.HoldsLease() {
		return Latest{}, r.NotPrimary()
	}
	s := r.Cluster.State()
	return Latest{Epoch: walstream.Epoch(s.Primary.Epoch), Registered: s.IsRegistered(name)}, nil
}

// forgottenError is the result of a wait for a commit whose fate no node can tell any more.
type forgottenError struct{}

func (forgottenError) Error() string {
	return "the commit is older than the failovers that the cluster remembers, so its outcome is unknown"
}

func (forgottenError) Is(target error) bool { return target == api.ErrUnconfirmed }

// WaitVisible blocks until local readers see the given position of a database. It fails if the database is unknown, or
// ctx is done. The error wraps [api.ErrLineLost] if the commit was lost, and [api.ErrUnconfirmed] if it is too old to tell.
func (r *Roles) WaitVisible(ctx context.Context, name string, pos walstream.Position) error {
	d := r.Databases.Known(name)
	switch {
	case r.Config.Witness:
		return fmt.Errorf("wait for %s: %w here: %w; use another node", name, api.ErrUnknownDatabase, catalog.ErrWitness)
	case d == nil && !r.Config.Takes(name):
		return fmt.Errorf("wait for %s: %w on this node", name, api.ErrUnknownDatabase)
	}
	waiting := ctx
	if r.unheardOf(name, pos) {
		var deny context.CancelCauseFunc
		waiting, deny = context.WithCancelCause(ctx)
		defer deny(nil)
		go func() { // in the background, because the commit may arrive while a former primary does not respond
			if err := r.awaitDenial(waiting, name, pos); err != nil {
				deny(err)
			}
		}()
	}
	if d == nil && !r.Databases.Await(waiting, func() bool { d = r.Databases.Known(name); return d != nil }) {
		return fmt.Errorf("wait for %s: %w", name, cmp.Or(ctx.Err(), context.Cause(waiting)))
	}
	for {
		state := r.Cluster.Changed()
		visible, advanced := d.Progress.Position()
		switch (fate.View{Timeline: r.Cluster.State().Timeline(), Database: name, Has: visible}).Of(pos) {
		case fate.Kept:
			return nil
		case fate.Lost:
			return fmt.Errorf("wait for %s of %s: %w", pos, name, api.ErrLineLost)
		case fate.Forgotten:
			return fmt.Errorf("wait for %s of %s: %w", pos, name, forgottenError{})
		}
		select {
		case <-advanced:
		case <-state:
		case <-waiting.Done():
			return fmt.Errorf("wait for %s of %s: the visible position is %s: %w", pos, name, visible, cmp.Or(ctx.Err(), context.Cause(waiting)))
		}
	}
}

// unheardOf reports whether this node lacks the database or the epoch of a position.
func (r *Roles) unheardOf(name string, pos walstream.Position) bool {
	return r.Databases.Known(name) == nil || uint64(pos.Epoch) > r.Cluster.State().Timeline().Newest()
}

// awaitDenial returns the reason why a position that this node has not heard of will never arrive. Only the primary can
// tell, because this node's cluster state may be behind. It returns nil if the node hears of it, or ctx is done.
func (r *Roles) awaitDenial(ctx context.Context, name string, pos walstream.Position) error {
	for range r.Databases.Changes(ctx) {
		if !r.unheardOf(name, pos) {
			break
		}
		switch latest, err := r.askPrimary(ctx, name); {
		case err != nil:
		case !latest.Registered && r.Databases.Known(name) == nil:
			return api.ErrUnknownDatabase
		case (fate.View{PrimaryEpoch: latest.Epoch}).Of(pos) == fate.Lost:
			return api.ErrLineLost
		}
	}
	return nil
}
