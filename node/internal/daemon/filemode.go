package daemon

import (
	"context"
	"fmt"
	"os"
	"slices"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/state"
)

// methodFileMode is the RPC that returns the permissions of the named database's file, or 0 if the node has no such
// file.
const methodFileMode = "node.file-mode"

func (p *hostPaths) handleFileMode(_ context.Context, _ string, name string) (os.FileMode, error) {
	d := p.databases.Known(name)
	if d == nil || d.Missing() {
		return 0, nil
	}
	info, err := os.Stat(d.Path)
	if err != nil {
		return 0, err
	}
	return info.Mode().Perm(), nil
}

// originalMode returns the permissions of a database on the primary or, failing that, on another host. It returns 0 if
// no host reports them. A follower whose primary does not respond gets an error, and tries again later.
func (p *hostPaths) originalMode(ctx context.Context, name string) (os.FileMode, error) {
	s := p.cluster.State()
	if p.cluster.Role() == cluster.RoleFollower {
		if mode, err := p.requestFileMode(ctx, s.Primary.Node, name); err != nil || mode != 0 {
			return mode, err
		}
	}
	for _, m := range slices.DeleteFunc(s.Permanent(), func(m state.Node) bool {
		return m.ID == p.cluster.Self() || m.ID == s.Primary.Node || m.Witness || !p.cluster.Alive(m.ID)
	}) {
		if mode, _ := p.requestFileMode(ctx, m.ID, name); mode != 0 { // an election must not depend on the response
			return mode, nil
		}
	}
	return 0, nil
}

func (p *hostPaths) requestFileMode(ctx context.Context, node, name string) (mode os.FileMode, _ error) {
	ctx, cancel := context.WithTimeout(ctx, p.cluster.Patience())
	defer cancel()
	if err := p.cluster.Call(ctx, node, methodFileMode, name, &mode); err != nil {
		return 0, fmt.Errorf("request the permissions of %s from node %s: %w", name, p.cluster.NameOf(node), err)
	}
	return mode, nil
}
