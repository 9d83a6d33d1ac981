package daemon

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/internal/core/archiving"
	"github.com/lsnode/lsnode/internal/core/archiving/failover"
	"github.com/lsnode/lsnode/internal/core/settings"
	"github.com/lsnode/lsnode/internal/sys/network"
)

// methodTestSuccessor is the RPC with which a primary that cannot archive checks whether another host should take over.
const methodTestSuccessor = "node.archive-successor"

// successorTest is the argument of methodTestSuccessor.
type successorTest struct {
	Flags   []string          `json:"flags"` // the primary's result of servingFlags
	Uploads archiving.Uploads `json:"uploads"`
}

// newArchiveFailover returns the watcher that implements --archive-failover.
func (n *Node) newArchiveFailover() *failover.Watcher {
	return &failover.Watcher{
		Cluster: n.cluster, Logger: n.log, TestHost: n.testSuccessor, Facts: n.gateFacts,
		Stalled:     func() bool { return n.archives().Stalled(n.cfg.ArchiveFailover) },
		AccessError: func(ctx context.Context) error { return n.archives().AccessError(ctx) },
	}
}

func (n *Node) testSuccessor(ctx context.Context, id string) error {
	ctx, cancel := context.WithTimeout(ctx, archiving.WriteTestTimeout)
	defer cancel()
	return n.cluster.Call(ctx, id, methodTestSuccessor, successorTest{n.servingFlags(), n.archives().NewestUploads()}, nil)
}

// handleTestSuccessor fails unless this host could serve writes as the primary does, and can write to its archive.
// Working backups are not worth an outage of the application.
func (n *Node) handleTestSuccessor(ctx context.Context, _ string, test successorTest) (none member.Empty, _ error) {
	if err := checkSuccessorFlags(n.servingFlags(), test.Flags); err != nil {
		return none, err
	}
	if n.NoPromote() || n.DiskFull() {
		return none, errors.New("it is shutting down or cannot write to its disk")
	}
	if err := n.app.CheckSuccessor(network.With(ctx, n.http.Network)); err != nil {
		return none, err
	}
	return none, n.archives().TestWrite(ctx, test.Uploads)
}

// checkSuccessorFlags returns an error if a host lacks one of the primary's [successorFlags].
func checkSuccessorFlags(own, primary []string) error {
	for _, flag := range primary {
		if !slices.Contains(own, flag) {
			return fmt.Errorf("it lacks the primary's --%s", flag)
		}
	}
	return nil
}

// servingFlags returns those of this node's flags that a successor needs as well.
func (n *Node) servingFlags() []string {
	running := n.cfg
	n.copyReloaded(&running)
	return successorFlags(running)
}

// successorFlags adds --exec to [settings.PrimaryFlags]. A standby without an application is a valid member, but a
// switchover to it leaves the only application read-only.
func successorFlags(c Config) []string {
	flags := settings.PrimaryFlags(c)
	if c.Exec != "" {
		flags = append(flags, "exec")
	}
	return flags
}
