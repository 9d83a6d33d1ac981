package replication

import (
	"context"
	"slices"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/config"
)

// MethodOverview is the RPC that returns a node's [api.NodeOverview].
const MethodOverview = "node.overview"

// OverviewRequest is the request of [MethodOverview].
type OverviewRequest struct {
	Problems bool `json:"problems,omitempty"` // include the node's problems
	Brief    bool `json:"brief,omitempty"`    // omit its databases and its lag
}

// RoleOf returns the role that another member reports for itself now.
func RoleOf(ctx context.Context, c *cluster.Cluster, id string) (api.Role, error) {
	var response api.NodeOverview
	err := c.Call(ctx, id, MethodOverview, OverviewRequest{Brief: true}, &response)
	return response.Role, err
}

// fileNamesTimeout limits the request for the primary's file names.
const fileNamesTimeout = time.Second

// fetchFileNames asks the primary for the file names of its databases, so that new local replicas get the same
// names. It skips databases whose path or file name is already known. The cluster state normally supplies the
// name, but lacks it for databases that an earlier version of lsnode added.
func (r *Follower) fetchFileNames(ctx context.Context, primary string, names []string) {
	unknown := slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		_, placed := r.Databases.Registry.Lookup(name)
		return placed || r.Databases.Registry.File(name) != ""
	})
	if len(unknown) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, fileNamesTimeout)
	defer cancel()
	var overview api.NodeOverview
	if err := r.Cluster.Call(ctx, primary, MethodOverview, struct{}{}, &overview); err != nil {
		r.Shared.Logger.Debug("cannot get file names from the primary", "error", err)
		return
	}
	for _, d := range overview.Databases {
		if d.Path == "" || !slices.Contains(unknown, d.Name) {
			continue
		}
		if _, err := r.Databases.Registry.AssignPath(d.Name, config.FileName(d.Name, d.Path)); err != nil {
			r.Shared.Logger.Warn("cannot determine the replica's path", "database", d.Name, "error", err)
		}
	}
}
