package life

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/testcluster"
)

// action is something that an operator does. After it returns, the cluster must recover automatically.
type act struct {
	name string
	does string // human-readable description
	do   func(*life, context.Context) error
	can  func(*life) bool // precondition; nil if the action is always possible
	// skipIn is the setting, if any, in which the action is not chosen because lsnode does not support it there
	// yet. The -only flag can still select it.
	later string
}

func (a act) possible(l *life) bool { return a.can == nil || a.can(l) }

// actions lists all actions.
var acts = []act{
	// Node stops and restarts.
	{name: "stop", does: "a node is stopped and started",
		do: (*life).stopNode},
	{name: "kill", does: "a node is killed, with its guard or without, and started",
		do: (*life).killNode},
	{name: "stop-all", does: "all nodes are stopped, and started in any order",
		do: (*life).stopAll},
	{name: "kill-all", does: "all nodes are killed, and started in any order",
		do: (*life).killAll},
	{name: "stall", does: "a node stands still for a while",
		do: (*life).stall},
	{name: "raise-timing", does: "the primary's host stalls for longer than the lease, until the timing level rises",
		do: (*life).raiseTiming, can: canRaiseTiming},
	{name: "readdress", does: "a host comes up at another address",
		do: (*life).readdress},
	{name: "away", does: "a node stays away while other things happen",
		do: (*life).goAway, can: spare},
	{name: "back", does: "it comes back",
		do: (*life).comeBack, can: func(l *life) bool { return l.away != nil }},
	// Switchover and failover control.
	{name: "switchover", does: "another node is made primary",
		do: (*life).switchover, can: several},
	{name: "drill", does: "the primary's lsnode is killed, as `lsnode drill` does",
		do: (*life).drill, can: spare},
	{name: "pause", does: "failover is paused",
		do: (*life).pause, can: func(l *life) bool { return !l.paused }},
	{name: "resume", does: "and resumed",
		do: (*life).resume, can: func(l *life) bool { return l.paused }},
	// Membership changes.
	{name: "join", does: "a new host joins",
		do: (*life).join, can: func(l *life) bool { return len(l.Nodes) < 5 }},
	{name: "leave", does: "a host leaves, and keeps its copy",
		do: (*life).leave, can: spare},
	{name: "remove", does: "a host dies for good, and is removed",
		do: (*life).remove, can: spare},
	{name: "replace", does: "a host dies for good, and another one takes its place",
		do: (*life).replace, can: spare},
	{name: "recover", does: "all hosts but one are lost; it goes on alone, and others join",
		do: (*life).recover, can: spare},
	{name: "return", does: "one host is recovered alone, and the others return together",
		do: (*life).returnTogether, can: spare},
	{name: "anew", does: "all hosts are lost, and others begin anew from the archive",
		do: (*life).anew, can: func(l *life) bool { return withArchive(l) && spare(l) && len(l.unregistered) == 0 }},
	// Maintenance.
	{name: "token", does: "the cluster's token is changed",
		do: (*life).rotate, can: whole},
	{name: "reload", does: "the configuration is changed and read again",
		do: (*life).reload},
	{name: "reseed", does: "a node compares all of its pages",
		do: (*life).reseed, can: several},
	{name: "verify", does: "all copies are compared",
		do: (*life).verify, can: whole},
	{name: "quarantine", does: "lost commits are done again by hand, and dropped",
		do: (*life).quarantine},
	// Database registration and content changes.
	{name: "register", does: "a database is added",
		do: (*life).register, can: func(l *life) bool { return len(l.books)+len(l.unregistered) < 3 && whole(l) }},
	{name: "unregister", does: "a database is taken out",
		do: (*life).unregister, can: func(l *life) bool { return len(l.books) > 1 && whole(l) }},
	{name: "register-again", does: "and comes back, from a host that has had it",
		do: (*life).registerAgain, can: func(l *life) bool { return len(l.unregistered) > 0 && whole(l) }},
	{name: "once", does: "all hosts call the same migration",
		do: (*life).once},
	{name: "schema", does: "the schema changes",
		do: (*life).schema},
	{name: "vacuum", does: "VACUUM",
		do: (*life).vacuum},
	{name: "bulk", does: "a large commit, and perhaps its undoing",
		do: (*life).bulk},
	{name: "checkpoint", does: "the application's own checkpoints",
		do: (*life).checkpoint},
	{name: "backup", does: "a database is copied by SQLite's own means",
		do: (*life).backup},
	{name: "put-back", does: "the backup is put back, as the manual says",
		do: (*life).putBack, can: func(l *life) bool { return l.saved != nil }},
	// Archive operations.
	{name: "snapshot", does: "a snapshot, and a restore of just that",
		do: (*life).snapshot, can: withArchive},
	{name: "rollback", does: "a database is put back to any moment, and perhaps back again",
		do: (*life).rollback, can: withArchive},
	{name: "archive-test", does: "a test restore",
		do: (*life).testArchive, can: withArchive},
	{name: "archive-away", does: "the archive is away for a while, and perhaps another node becomes primary",
		do: (*life).archiveAway, can: withArchive},
	// Clock jumps.
	{name: "clock", does: "a host's clock is set wrong, or right",
		do: (*life).clock, can: func(*life) bool { return canSetClock }, later: archived},
}

func withArchive(l *life) bool { return l.setting == archived && len(l.books[0].moments) > 1 }

// hasSeveralVoters reports whether more than one node votes.
func several(l *life) bool { return len(l.Nodes) > 2 || l.away != nil }

func whole(l *life) bool { return l.away == nil }

// canLoseNode reports whether any one node may fail and another would take over.
func spare(l *life) bool { return !l.paused && len(l.Nodes) > 2 && l.away == nil }

// pickNode returns a random node, choosing the primary half of the time.
func (l *life) any(ctx context.Context) (*testcluster.Node, error) {
	primary, err := l.WaitPrimary(ctx)
	if err != nil || len(l.Nodes) == 1 || l.rng.IntN(2) == 0 {
		return primary, err
	}
	return l.other(primary), nil
}

// pickOther returns a random node other than n.
func (l *life) other(n *testcluster.Node) *testcluster.Node {
	i := slices.Index(l.Nodes, n) + 1 + l.rng.IntN(len(l.Nodes)-1)
	return l.Nodes[i%len(l.Nodes)]
}

// runOnPrimary runs an lsnode command on the primary's host and returns its output.
func (l *life) tell(ctx context.Context, command string, args ...string) (out string, err error) {
	err = l.steadily(ctx, func(primary *testcluster.Node) error {
		out, err = tellNode(ctx, primary, command, args...)
		return err
	})
	return out, err
}

// retryOnFailover calls do with the current primary. It retries if do fails and the epoch has changed in
// the meantime, as can happen on a busy machine.
func (l *life) steadily(ctx context.Context, do func(primary *testcluster.Node) error) error {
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
		epoch, wholeErr := l.whole(ctx)
		if wholeErr != nil || epoch == before.Epoch {
			return errors.Join(err, wholeErr)
		}
		l.note("again after a failover: %v", err)
	}
}

// runOnNode runs an lsnode command of one or two words against a node's data directory.
func tellNode(ctx context.Context, n *testcluster.Node, command string, args ...string) (string, error) {
	return n.Exec(ctx, slices.Concat(strings.Fields(command), []string{"--data-dir", n.DataDir}, args)...)
}
