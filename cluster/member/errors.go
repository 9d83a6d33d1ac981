package member

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/lsnode/lsnode/cluster/internal/consensus"
	"github.com/lsnode/lsnode/cluster/leasing"
	"github.com/lsnode/lsnode/cluster/rpc"
	"github.com/lsnode/lsnode/cluster/state"
)

// Errors that callers can test with [errors.Is]. The errors listed in errorsByCode can also be tested after
// another node has returned them over RPC. An RPC response carries a single error code, so it preserves at most
// one of them.
var (
	// ErrNoPrimary means that no primary can handle the request at the moment. Usually no leader is known, or
	// the node that received the request is not primary. The call may be retried.
	ErrNoPrimary = errors.New("no node is primary at the moment")
	// ErrUnknownNode means that no member has the given name or ID.
	ErrUnknownNode = state.ErrUnknownNode
	// ErrNameTaken means that another member already has the given name.
	ErrNameTaken = state.ErrNameTaken
	// ErrStaleEpoch means that the request belongs to an epoch that is not the current one, usually because
	// this node's term as primary has ended.
	ErrStaleEpoch = state.ErrStaleEpoch
	// ErrNotVoter means that the node is not a voter, so it cannot be primary.
	ErrNotVoter = errors.New("the node is not a voter")
	// ErrNotCaughtUp means that a node lacks acknowledged commits or does not keep up.
	ErrNotCaughtUp = errors.New("the node has not caught up")
	// ErrUnreachable means that a node cannot be reached, for example because it does not respond or its
	// address is unknown. It also applies to the archive, when the archive acts as a Raft voter.
	ErrUnreachable = errors.New("the node does not respond")
	// ErrNoInbound means that a node can connect to the leader, but the leader cannot connect to the node.
	ErrNoInbound = errors.New("the node accepts no connections")
	// ErrSoleVoter means that this node is the only voter, so it has no successor as primary.
	ErrSoleVoter = errors.New("the node is the only voter, and no other member can replace it")
	// ErrIsPrimary means that the given node is the primary, which can neither be removed nor be the target of
	// a switchover.
	ErrIsPrimary = errors.New("the node is primary")
	// ErrRemoved means that this node is no longer a member.
	ErrRemoved = errors.New("the node has been removed from the cluster")
	// ErrDropped means that this node must join the cluster again, typically because "lsnode recover" rebuilt
	// the cluster without it. The node rejoins the next time it is opened.
	ErrDropped = errors.New("the cluster was recovered without this node")
	// ErrExpired means that this ephemeral replica is no longer a member, and may join again.
	ErrExpired = errors.New("this ephemeral replica is no longer a member")
	// ErrTwin means that another process with this node's identity is running, because the data directory was
	// copied, for example with a virtual machine.
	ErrTwin = errors.New("another node with the same identity is alive")
	// ErrUpgrade means that the replicated state contains something that only a newer version can read.
	ErrUpgrade = errors.New("this node runs an older lsnode than the other nodes; " +
		"install their version and restart this node (no data is lost)")
	// ErrNoToken means that the cluster token is required and missing.
	ErrNoToken = errors.New("no cluster token given")
	// ErrTokenRefused means that the cluster uses a different token than this node.
	ErrTokenRefused = errors.New("the cluster refuses this node's token")
	// ErrNotFresh means that the data directory already belongs to a cluster, or holds an unfinished
	// bootstrap.
	ErrNotFresh = errors.New("the data directory already belongs to a cluster")
	// ErrInvalid means that the request is malformed, or that the cluster's state, settings or versions do not
	// allow it.
	ErrInvalid = state.ErrInvalid
)

// errNotLeader means that the node is not the Raft leader, so the request must be sent to another node.
var errNotLeader = errors.New("the node is not the leader")

// errorsByCode returns the sentinel errors that survive an RPC, so that the calling node can test for them with
// [errors.Is]. Each key is the error code that is sent in the response.
func errorsByCode() map[string]error {
	return map[string]error{
		"no-primary":    ErrNoPrimary,
		"unknown-node":  ErrUnknownNode,
		"name-taken":    ErrNameTaken,
		"stale-epoch":   ErrStaleEpoch,
		"not-voter":     ErrNotVoter,
		"not-caught-up": ErrNotCaughtUp,
		"unreachable":   ErrUnreachable,
		"no-inbound":    ErrNoInbound,
		"expired":       ErrExpired,
		"sole-voter":    ErrSoleVoter,
		"is-primary":    ErrIsPrimary,
		"removed":       ErrRemoved,
		"dropped":       ErrDropped,
		"invalid":       ErrInvalid,
		"not-leader":    errNotLeader,
		"unknown":       consensus.ErrUnknown,
		"promised":      leasing.ErrPromised,
		"rotating":      state.ErrRotating,
		"twin":          ErrTwin,
		"task-busy":     state.ErrTaskBusy,
	}
}

// transientErrors lists the errors after which a request may be retried, with their RPC error codes. An
// unknown outcome comes first, because a caller must not mistake it for a request that had no effect.
//
// The errors without a code describe one node's own call. They are not passed on as retryable to that node's
// caller, except by [AtLeader].
var transientErrors = []struct {
	err  error
	code string
}{
	{consensus.ErrUnknown, "unknown"},
	{errNotLeader, "not-leader"},
	{consensus.ErrNotLeader, "not-leader"},
	{ErrNoPrimary, "no-primary"},
	{ErrUnreachable, "unreachable"},
	{rpc.ErrUnreachable, ""},
	{rpc.ErrLost, ""},
	{context.DeadlineExceeded, ""},
}

// markInterrupted makes the error of an interrupted request match [consensus.ErrUnknown], unless another sentinel describes it.
// The error would otherwise reach the sender without a code, and so look like a permanent failure.
func markInterrupted(err error) error {
	interrupted := errors.Is(err, rpc.ErrLost) || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled)
	if _, hasCode := errors.AsType[*rpc.Error](encodeError(err)); !interrupted || hasCode {
		return err
	}
	return &remoteError{err: err, known: consensus.ErrUnknown}
}

// encodeError converts an error that wraps a sentinel from errorsByCode to an RPC error with that sentinel's
// code. It returns other errors unchanged.
//
// If the error wraps several sentinels, a retryable one takes precedence, so that [Retryable] gives the same
// result on both nodes. Otherwise the first code in alphabetical order is used.
func encodeError(err error) error {
	if err == nil {
		return nil
	}
	for _, transient := range transientErrors {
		if transient.code != "" && errors.Is(err, transient.err) {
			return rpc.Errorf(transient.code, "%s", err.Error())
		}
	}
	byCode := errorsByCode()
	for _, code := range slices.Sorted(maps.Keys(byCode)) {
		if errors.Is(err, byCode[code]) {
			return rpc.Errorf(code, "%s", err.Error())
		}
	}
	return err
}

// DecodeError makes an RPC error with a known wire code match the corresponding sentinel error in
// [errors.Is]. It returns other errors unchanged.
func DecodeError(err error) error {
	known, ok := errorsByCode()[rpc.Code(err)]
	if !ok {
		return err
	}
	return &remoteError{err: err, known: known}
}

// Retryable reports whether a failed request may succeed later or at another leader.
func Retryable(err error) bool {
	for _, transient := range transientErrors {
		if errors.Is(err, transient.err) {
			return true
		}
	}
	// An unknown RPC method is also worth a retry, because a node that is still starting may not have
	// registered its handlers yet.
	return rpc.Code(err) == rpc.CodeUnknownMethod
}

// remoteError wraps both an RPC error and the sentinel error that its code stands for.
type remoteError struct {
	err   error
	known error
}

func (e *remoteError) Error() string   { return e.err.Error() }
func (e *remoteError) Unwrap() []error { return []error{e.err, e.known} }
