// Package autohandover decides whether a primary may hand its role over although no operator has requested that.
//
// No such handover runs while failover is paused, or after the term in which its cause arose. A [Rule] holds the
// conditions in which the causes differ.
//
// The package is pure. It does not choose the successor, and each caller has its own cooldown, so that a handover for
// one cause never delays a handover for another.
//
// # Causes
//
//   - If --on-promote fails with --hook-failure stepdown, or the application keeps failing with --exec-supervise, the
//     only voter stays primary. Any other primary hands over, even while "lsnode once" runs a command.
//   - If the archive settings that it inherits change, the only voter starts a new term itself. Any other primary hands
//     over, even while "lsnode once" runs a command.
//   - If uploads fail with --archive-failover, the only voter hands over to the second of two hosts. Every primary
//     waits while "lsnode once" runs a command.
//   - A primary that runs with --nonvoter hands over under the same conditions as for failing uploads. After
//     "lsnode recover", it attempts no such handover until it has once started without that flag.
package autohandover

import (
	"errors"
	"slices"

	"github.com/lsnode/lsnode/cluster/state"
)

// Rule holds the additional conditions for one cause of a handover.
type Rule struct {
	// needsOtherVoter keeps the sole vote of two hosts from moving, during which the failure of either stops writes.
	needsOtherVoter bool
	// yieldsToShutdown leaves the handover to a shutdown that has begun.
	yieldsToShutdown bool
	// awaitsMigration lets the command of "lsnode once" finish, which a handover would interrupt.
	awaitsMigration bool
}

// The rules of the automatic handovers.
var (
	FailedHook         = Rule{needsOtherVoter: true}
	FailingApplication = Rule{needsOtherVoter: true}
	ArchiveSettings    = Rule{yieldsToShutdown: true}
	ArchiveFailover    = Rule{yieldsToShutdown: true, awaitsMigration: true}
	ReadReplica        = Rule{yieldsToShutdown: true, awaitsMigration: true}
)

// The reasons for a refusal.
var (
	ErrDeposed   = errors.New("this node is no longer primary")
	ErrStopping  = errors.New("this node is shutting down")
	ErrPaused    = errors.New("failover is paused")
	ErrSoleVoter = errors.New("this node is the only voter")
	ErrMigrating = errors.New("lsnode once is running a command")
)

// Facts is what a node observes before a handover.
type Facts struct {
	State     *state.State
	Epoch     uint64 // the epoch in which this node is primary, or 0
	SoleVoter bool
	Stopping  bool
}

// Check returns nil if the node may now end its term of the given epoch, and otherwise the reason for the refusal.
func (r Rule) Check(f Facts, epoch uint64) error {
	switch {
	case f.Epoch == 0 || f.Epoch != epoch: // a switchover would depose another primary
		return ErrDeposed
	case r.yieldsToShutdown && f.Stopping:
		return ErrStopping
	case f.State.Paused != nil:
		return ErrPaused
	case r.needsOtherVoter && f.SoleVoter:
		return ErrSoleVoter
	case r.awaitsMigration && slices.ContainsFunc(f.State.Tasks, f.State.TaskRuns):
		return ErrMigrating
	}
	return nil
}
