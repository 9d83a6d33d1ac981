package role

import (
	"context"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/rpc"
	"github.com/lsnode/lsnode/node/internal/database/catalog"
	"github.com/lsnode/lsnode/walstream"
)

// MethodLatest is the RPC method that returns the primary's [catalog.Latest] for a database name.
const MethodLatest = "node.latest"

// AskPrimary implements [catalog.Set.AskPrimary].
func (r *Roles) AskPrimary(ctx context.Context, name string) (latest catalog.Latest, err error) {
	primary := r.Primary()
	if primary == "" || primary == r.Cluster.Self() {
		return r.HandleLatest(ctx, primary, name)
	}
	if err = r.Cluster.Call(ctx, primary, MethodLatest, name, &latest); rpc.Code(err) == rpc.CodeUnknownMethod {
		return catalog.Latest{Registered: r.Cluster.State().IsRegistered(name)}, nil // the local state is all there is
	}
	return latest, err
}

// HandleLatest handles [MethodLatest]. The lease proves that no other node has become primary.
func (r *Roles) HandleLatest(_ context.Context, _, name string) (catalog.Latest, error) {
	if r.Current() != cluster.RolePrimary {
		return catalog.Latest{}, r.NotPrimary()
	}
	s := r.Cluster.State()
	return catalog.Latest{Epoch: walstream.Epoch(s.Primary.Epoch), Registered: s.IsRegistered(name)}, nil
}
