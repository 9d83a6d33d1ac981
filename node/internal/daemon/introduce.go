package daemon

import (
	"context"
	"path/filepath"

	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/internal/core/replication"
)

// handleIntroduce serves [replication.MethodIntroduce].
func (n *Node) handleIntroduce(ctx context.Context, _ string, _ member.Empty) (replication.Introduction, error) {
	ctx, cancel := context.WithTimeout(ctx, replication.IntroductionPatience)
	defer cancel()
	s := n.cluster.State()
	self := replication.Introduction{Cluster: n.cluster.ID(), Began: s.Began(), Primary: s.Nodes[n.roles.Primary()].Address,
		Replaced: n.archives().CheckReplacement(ctx)}
	for _, m := range s.Permanent() {
		self.Members = append(self.Members, m.Address)
	}
	if n.roles.Session() != nil {
		self.Layout = n.layout()
	}
	return self, nil
}

// layout describes this node's application and the paths at which it expects its databases.
func (n *Node) layout() *replication.Layout {
	running := n.cfg
	n.app.CopySettings(&running)
	layout := &replication.Layout{Node: n.cfg.Name, Paths: map[string]string{},
		Exec: running.Exec, ExecPrimary: running.ExecPrimary, ExecDir: running.ExecDir}
	for _, name := range n.databases.Names() {
		path, known := n.registry.Lookup(name)
		path, err := filepath.Abs(path)
		if known && err == nil && !isBelow(path, n.cfg.DataDir) && !isBelow(path, n.cfg.DBDir) {
			layout.Paths[name] = path
		}
	}
	return layout
}

// isBelow reports whether an absolute path is in the tree of dir, which may be empty.
func isBelow(path, dir string) bool {
	root, _ := filepath.Abs(dir) // an empty result contains nothing
	relative, err := filepath.Rel(root, path)
	return dir != "" && err == nil && filepath.IsLocal(relative)
}

// join adds this node to the cluster of the peers, unless a recovery has replaced that cluster. A former member rejoins
// even then, because a restart must not fail.
func (n *Node) join(ctx context.Context, peers []string) error {
	if n.cluster.RejoinPeers() == nil {
		if err := replication.CheckNotReplaced(ctx, n.joinToken(), peers); err != nil {
			return err
		}
	}
	return replication.Join(ctx, n.cluster, peers, n.log)
}

// joinToken returns the configured token, or else the one in the data directory. The join reports if there is none.
func (n *Node) joinToken() string {
	if n.cfg.Token != "" {
		return n.cfg.Token
	}
	token, err := secure.LoadToken(filepath.Join(n.cfg.DataDir, secure.TokenFile))
	if err != nil {
		return ""
	}
	return token.Reveal()
}
