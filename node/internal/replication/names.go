package replication

import (
	"context"
	"slices"
	"time"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/config"
)

// MethodOverview is the RPC that returns a node's [api.NodeOverview].
const MethodOverview = "node.overview"

// namesWait bounds how long a primary is asked how its files are called.
const namesWait = time.Second

// learnNames has copies that get their places here called as the primary's files are, where the
// cluster doesn't know that: a node of an earlier version has registered those.
func (r *Follower) learnNames(ctx context.Context, primary string, names []string) {
	unknown := slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		_, placed := r.Databases.Registry.Lookup(name)
		return placed || r.Databases.Registry.File(name) != ""
	})
	if len(unknown) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, namesWait)
	defer cancel()
	var has api.NodeOverview
	if err := r.Cluster.Call(ctx, primary, MethodOverview, struct{}{}, &has); err != nil {
		r.Shared.Logger.Debug("ask the primary how its files are called", "error", err)
		return
	}
	for _, d := range has.Databases {
		if d.Path == "" || !slices.Contains(unknown, d.Name) {
			continue
		}
		if _, err := r.Databases.Registry.AssignPath(d.Name, config.FileName(d.Name, d.Path)); err != nil {
			r.Shared.Logger.Warn("settle where a copy belongs", "database", d.Name, "error", err)
		}
	}
}
