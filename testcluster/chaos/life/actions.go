package life

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/testcluster"
)

// action is something that an operator does. After it returns, the cluster must recover automatically.
type action struct {
	name        string
	description string // human-readable description
	do          func(*life, context.Context) error
	// can reports whether the action is possible now. If can is nil, the action is always possible.
	can func(*life) bool
	// skipIn names a cluster configuration in which this action is skipped unless it is explicitly requested.
	// The value "archive" means a cluster with an archive, and "bare" one without.
	skipIn string
}

func (a action) possible(l *life) bool { return a.can == nil || a.can(l) }

// actions lists all actions.
var actions = []action{
	// Actions that stop, stall or restart nodes.
	{name: "stop", description: "a node is stopped and started",
		do: (*life).stopNode},
	{name: "kill", description: "a node is killed, with its guard or without, and started",
		do: (*life).killNode},
	{name: "stop-all", description: "all nodes are stopped, and started in any order",
		do: (*life).stopAll},
	{name: "kill-all", description: "all nodes are killed, and started in any order",
		do: (*life).killAll},
	{name: "stall", description: "a node stands still for a while",
		do: (*life).stall},
	{name: "raise-timing", description: "the primary's host stalls for longer than the lease, until the timing level rises",
		do: (*life).raiseTiming, can: canRaiseTiming},
	{name: "readdress", description: "a host comes up at another address",
		do: (*life).readdress},
	{name: "away", description: "a node stays away while other things happen",
		do: (*life).goAway, can: canLoseNode},
	{name: "back", description: "it comes back",
		do: (*life).comeBack, can: func(l *life) bool { return l.away != nil }},
	// Switchover and failover control.
	{name: "switchover", description: "another node is made primary",
		do: (*life).switchover, can: hasSeveralVoters},
	{name: "drill", description: "the primary's lsnode is killed, as `lsnode drill` does",
		do: (*life).drill, can: canLoseNode},
	{name: "pause", description: "failover is paused",
		do: (*life).pause, can: func(l *life) bool { return !l.paused }},
	{name: "resume", description: "and resumed",
		do: (*life).resume, can: func(l *life) bool { return l.paused }},
	// Membership changes.
	{name: "join", description: "a new host joins",
		do: (*life).join, can: func(l *life) bool { return len(l.Nodes) < 5 }},
	{name: "leave", description: "a host leaves, and keeps its copy",
		do: (*life).leave, can: canLoseNode},
	{name: "remove", description: "a host dies for good, and is removed",
		do: (*life).remove, can: canLoseNode},
	{name: "replace", description: "a host dies for good, and another one takes its place",
		do: (*life).replace, can: canLoseNode},
	{name: "recover", description: "all hosts but one are lost; it goes on alone, and others join",
		do: (*life).recover, can: canLoseNode},
	{name: "return", description: "one host is recovered alone, and the others return together",
		do: (*life).returnTogether, can: canLoseNode},
	{name: "anew", description: "all hosts are lost, and others begin anew from the archive",
		do: (*life).rebuildFromArchive, can: func(l *life) bool { return withArchive(l) && canLoseNode(l) }},
	// Hosts with an unexpected past.
	{name: "image", description: "all hosts are reset to disk images from up to two restarts ago",
		do: (*life).resetToImages, can: allMembersUp},
	{name: "new-disk", description: "a host crashes, and its files are copied to a new disk",
		do: (*life).moveToNewDisk},
	{name: "no-volume", description: "one host or all restart at their addresses without their files",
		do: (*life).restartWithoutVolume, can: func(l *life) bool { return withArchive(l) && canLoseNode(l) }},
	{name: "rehearse", description: "a spare host behind a firewall tries a disaster recovery, and is refused",
		do: (*life).rehearse, can: func(l *life) bool { return withArchive(l) && canIsolate() }},
	{name: "take-back", description: "a spare host adopts the archive, and the cluster takes it back",
		do: (*life).takeArchiveBack, can: func(l *life) bool { return withArchive(l) && allMembersUp(l) }},
	// Maintenance.
	{name: "token", description: "the cluster's token is changed",
		do: (*life).rotate, can: allMembersUp},
	{name: "reload", description: "the configuration is changed and read again",
		do: (*life).reload},
	{name: "reseed", description: "a node compares all of its pages",
		do: (*life).reseed, can: hasSeveralVoters},
	{name: "verify", description: "all copies are compared",
		do: (*life).verify, can: allMembersUp},
	{name: "quarantine", description: "lost commits are done again by hand, and dropped",
		do: (*life).quarantine},
	// Database registration and content changes.
	{name: "register", description: "a database is added",
		do: (*life).register, can: func(l *life) bool { return len(l.ledgers)+len(l.unregistered) < 3 && allMembersUp(l) }},
	{name: "unregister", description: "a database is taken out",
		do: (*life).unregister, can: func(l *life) bool { return len(l.ledgers) > 1 && allMembersUp(l) }},
	{name: "register-again", description: "and comes back, from a host that has had it",
		do: (*life).registerAgain, can: func(l *life) bool { return len(l.unregistered) > 0 && allMembersUp(l) }},
	{name: "delete", description: "a database is deleted, and perhaps its name is used again immediately",
		do: (*life).deleteDatabase, can: func(l *life) bool { return len(l.ledgers) > 1 }},
	{name: "reuse", description: "a new database gets the name of a deleted one",
		do: (*life).reuseName, can: func(l *life) bool { return len(l.deleted) > 0 && len(l.ledgers)+len(l.unregistered) < 3 }},
	{name: "once", description: "all hosts call the same migration",
		do: (*life).once},
	{name: "schema", description: "the schema changes",
		do: (*life).schema},
	{name: "vacuum", description: "VACUUM",
		do: (*life).vacuum},
	{name: "bulk", description: "a large commit, and perhaps its undoing",
		do: (*life).bulk},
	{name: "checkpoint", description: "the application's own checkpoints",
		do: (*life).checkpoint},
	{name: "backup", description: "a database is copied by SQLite's own means",
		do: (*life).backup},
	{name: "put-back", description: "the backup is put back, as the manual says",
		do: (*life).restoreBackup, can: func(l *life) bool { return l.backupRows != nil }},
	// Archive operations.
	{name: "snapshot", description: "a snapshot, and a restore of just that",
		do: (*life).snapshot, can: withArchive},
	{name: "rollback", description: "a database is put back to any moment, and perhaps back again",
		do: (*life).rollback, can: withArchive},
	{name: "archive-test", description: "a test restore",
		do: (*life).testArchive, can: withArchive},
	{name: "archive-away", description: "the archive is away for a while, and perhaps another node becomes primary",
		do: (*life).archiveOutage, can: withArchive},
	{name: "retention", description: "a node is restarted with other archive settings",
		do: (*life).changeRetention, can: withArchive},
	{name: "archive-full", description: "the archive's disk is full, and perhaps a shorter retention makes room",
		do: (*life).fillArchive, can: func(l *life) bool { return withArchive(l) && l.disk != nil }},
	// Actions that change a host's wall clock.
	{name: "clock", description: "a host's clock is set wrong, or right",
		do: (*life).skewClock, can: func(*life) bool { return canSetClock }, skipIn: archived},
}

func withArchive(l *life) bool { return l.setting == archived && len(l.ledgers[0].moments) > 1 }

// hasSeveralVoters reports whether the cluster has more than one voter. That takes at least three members,
// because lsnode gives only one member of a two-member cluster a vote. A member that is temporarily down still
// counts.
func hasSeveralVoters(l *life) bool { return len(l.Nodes) > 2 || l.away != nil }

func allMembersUp(l *life) bool { return l.away == nil }

// canLoseNode reports whether the cluster can survive the failure of any one node: failover is not paused,
// and there are at least three members, all running.
func canLoseNode(l *life) bool { return !l.paused && len(l.Nodes) > 2 && l.away == nil }

// pickNode returns a random node, choosing the primary half of the time.
func (l *life) pickNode(ctx context.Context) (*testcluster.Node, error) {
	primary, err := l.WaitPrimary(ctx)
	if err != nil || len(l.Nodes) == 1 || l.rng.IntN(2) == 0 {
		return primary, err
	}
	return l.pickOther(primary), nil
}

// pickOther returns a random node other than n.
func (l *life) pickOther(n *testcluster.Node) *testcluster.Node {
	i := slices.Index(l.Nodes, n) + 1 + l.rng.IntN(len(l.Nodes)-1)
	return l.Nodes[i%len(l.Nodes)]
}

// runOnPrimary runs an lsnode command on the primary's host and returns its output. It retries if the
// command fails during a failover.
func (l *life) runOnPrimary(ctx context.Context, command string, args ...string) (out string, err error) {
	err = l.retryOnFailover(ctx, func(primary *testcluster.Node) error {
		out, err = runOnNode(ctx, primary, command, args...)
		return err
	})
	return out, err
}

// retryOnFailover calls the callback with the current primary. It retries if the callback fails and the
// epoch has changed in the meantime, as can happen on a busy machine.
func (l *life) retryOnFailover(ctx context.Context, do func(primary *testcluster.Node) error) error {
	for {
		primary, err := l.WaitPrimary(ctx)
		if err != nil {
			return err
		}
		before, err := primary.Status(ctx)
		if err != nil {
			return err
		}
		if err = do(primary); err == nil {
			return nil
		}
		epoch, healthErr := l.awaitHealthy(ctx)
		if healthErr != nil || epoch == before.Epoch {
			return errors.Join(err, healthErr)
		}
		l.note("again after a failover: %v", err)
	}
}

// runOnNode runs an lsnode command, such as "verify" or "quarantine list", with the node's data directory.
func runOnNode(ctx context.Context, n *testcluster.Node, command string, args ...string) (string, error) {
	return n.Exec(ctx, slices.Concat(strings.Fields(command), []string{"--data-dir", n.DataDir}, args)...)
}
