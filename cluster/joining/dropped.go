package joining

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/recovery"
	"github.com/lsnode/lsnode/cluster/state"
)

// "lsnode recover" rebuilds a cluster that has lost its quorum from one node, and drops all other nodes. The
// dropped nodes can still be a quorum of the old configuration. If they return together, Raft elects one of
// them. Before that candidate becomes primary, it checks whether such a recovery has happened:
//
//	a node of the recovered cluster responds ─▶ discard the Raft state and join through that node
//	only the archive records a recovery      ─▶ keep everything and wait
//	no recovery is found                     ─▶ become primary
//
// The second case discards nothing because the recovered node may be lost as well. The operator then runs
// "lsnode recover" on an old host, which needs its Raft state. In the third case, a recovered cluster may exist
// but be unreachable. Its primary keeps trying to contact the dropped nodes, so that the two clusters merge
// later (see [Joining.TellDropped]).

const (
	// peerTimeout limits the requests in which nodes exchange what they know about a run of "lsnode recover".
	peerTimeout = time.Second
	// archiveTimeout limits the request that checks the archive for a record of "lsnode recover".
	archiveTimeout = 3 * time.Second
	// recheckPause is the pause between attempts to reach a cluster that "lsnode recover" rebuilt without this
	// node.
	recheckPause = time.Second
	// warnInterval is the time between warnings that "lsnode recover" rebuilt the cluster without this node and
	// that the rebuilt cluster is unreachable.
	warnInterval = time.Minute
)

// NoticeTime is how long a node may have to wait, after it starts, to learn that "lsnode recover" rebuilt the
// cluster without it. The primary of the rebuilt cluster sends that notice. Nodes that run an older lsnode
// depend on it, because they do not check for a recovery before an election. An election that involves such a
// node is therefore delayed for up to NoticeTime.
const NoticeTime = member.StartTogether + 3*droppedInterval

// ArchivedRecovery is the archive's record that "lsnode recover" rebuilt this cluster on another node after a
// loss of quorum.
type ArchivedRecovery struct {
	state.Recovery
	// Addresses lists the members of the cluster that "lsnode recover" rebuilt.
	Addresses []string
}

// recoveryResponse answers a methodRecovery request. It describes the last run of "lsnode recover" in the
// responding node's cluster.
type recoveryResponse struct {
	Cluster  string         `json:"cluster"`
	Recovery state.Recovery `json:"recovery"`
	// Address is the responding node's address. The requesting node can join the cluster through it.
	Address string `json:"address"`
}

func (j *Joining) handleRecovery(context.Context, string, member.Empty) (recoveryResponse, error) {
	return recoveryResponse{Cluster: j.member.ID(), Recovery: j.member.State().LastRecovery(),
		Address: j.member.Address()}, nil
}

// Interrupted reports whether this node has not heard from the primary for longer than a failover takes, or not
// at all since it started. During such an outage, an operator may have run "lsnode recover" on another node.
func (j *Joining) Interrupted() bool {
	return time.Since(j.primaries.Heard(j.member.State())) > j.member.Timing().Lease+2*state.ClocksDiffer
}

// AwaitCurrent keeps this node from becoming primary of an obsolete cluster. A cluster is obsolete once "lsnode
// recover" on another node has replaced it. AwaitCurrent checks for such a recovery, and blocks while the
// checks keep finding one. In an ordinary failover it returns immediately, without a request to the archive or
// to another node. The caller must ensure that the local replicated state is up to date.
func (j *Joining) AwaitCurrent(ctx context.Context) error {
	s := j.member.State()
	if s.Primary.Node == "" || len(s.Nodes)+len(s.Dropped) < 2 || !j.Interrupted() && !j.Replaced() {
		return nil
	}
	var warned time.Time
	for j.CheckRecovery(ctx) {
		if j.member.Removal() == nil && time.Since(warned) > warnInterval {
			warned = time.Now()
			j.config.Logger.Warn("the cluster was recovered without this node, and the recovered node is unreachable; " +
				"start it so that this node can join it. If it is permanently lost, stop all nodes and run lsnode recover on one")
		}
		select {
		case <-time.After(recheckPause):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return ctx.Err()
}

// Replaced reports whether this node knows that "lsnode recover" on another node has replaced its cluster. The
// answer is the result of the last [Joining.CheckRecovery], unless another member has reported such a recovery
// since.
func (j *Joining) Replaced() bool { return j.replaced.Load() }

// Missed reports whether this node is without a primary and knows that "lsnode recover" on another node has
// replaced its cluster. Missed also reads the record that [Joining.CheckRecovery] saves in the data directory.
// The record matters after a restart, because a node without a quorum does not run CheckRecovery again.
func (j *Joining) Missed() bool {
	if !j.Interrupted() {
		return false
	}
	s := j.member.State()
	// Treat an unreadable record of a missed recovery as no record. CheckRecovery logs the read error when it
	// needs that record.
	missed, err := recovery.LoadMissed(j.config.DataDir)
	return j.Replaced() || err == nil && s.DroppedBy(missed, j.primaries.Heard(s), time.Now())
}

// CheckRecovery asks the archive and the other nodes whether "lsnode recover" has replaced this node's cluster
// with a new one. If so, and if a node of the new cluster responds, this node leaves its old cluster
// ([member.ErrDropped]) to join the new one.
func (j *Joining) CheckRecovery(ctx context.Context) (replaced bool) {
	defer func() { j.replaced.Store(replaced) }()
	s := j.member.State()
	var (
		wg       sync.WaitGroup
		archived ArchivedRecovery
	)
	wg.Go(func() { archived = j.archivedRecovery(ctx) })
	var addresses []string
	for _, n := range slices.Concat(s.Members(), slices.Collect(maps.Values(s.Dropped))) {
		if n.ID != j.member.Self() {
			addresses = append(addresses, member.At(n))
		}
	}
	found := j.newestRecovery(ctx, addresses)
	wg.Wait()
	if found.Recovery.Epoch <= s.Recovered && archived.Epoch > s.Recovered {
		found = j.newestRecovery(ctx, archived.Addresses)
	}
	if j.Rejoin(ctx, found.Recovery, found.Address) {
		return true
	}
	if ctx.Err() != nil {
		return j.Replaced()
	}
	// The archive may record a run of "lsnode recover" that does not affect this node. Ignore that run if this
	// node's cluster was itself recovered later. Also ignore it if droppedBy rules it out, for example because
	// this node's cluster had a primary at the time.
	if archived.At.Before(s.RecoveredAt) || !j.droppedBy(ctx, archived.Recovery) {
		archived = ArchivedRecovery{}
	}
	if err := j.saveMissed(archived.Recovery); err != nil {
		j.config.Logger.Warn("record the archive's recovery", "error", err)
	}
	if archived.Epoch == 0 {
		return false
	}
	j.shareMissed(ctx, archived.Recovery)
	return true
}

// shareMissed sends the other members the record of "lsnode recover" that this node found in the archive. Each
// member needs the record, because it may be elected next, or the operator may run "lsnode recover" on it.
func (j *Joining) shareMissed(ctx context.Context, r state.Recovery) {
	j.eachOtherMember(ctx, func(ctx context.Context, n state.Node) {
		if err := j.member.CallAddress(ctx, member.At(n), methodMissed, r, nil); err != nil {
			j.config.Logger.Debug("report the archive's recovery", "node", n.Name, "error", err)
		}
	})
}

func (j *Joining) handleMissed(_ context.Context, _ string, r state.Recovery) (member.Empty, error) {
	if r.Epoch <= j.member.State().Recovered {
		return member.Empty{}, nil
	}
	j.replaced.Store(true)
	return member.Empty{}, j.saveMissed(r)
}

func (j *Joining) saveMissed(r state.Recovery) error {
	j.missedMu.Lock()
	defer j.missedMu.Unlock()
	return recovery.SaveMissed(j.config.DataDir, r)
}

// eachOtherMember calls the given function concurrently for every other member, and waits for the calls to
// return. Their context expires after peerTimeout.
func (j *Joining) eachOtherMember(ctx context.Context, ask func(context.Context, state.Node)) {
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	var wg sync.WaitGroup
	for _, n := range j.member.State().Nodes {
		if n.ID != j.member.Self() {
			wg.Go(func() { ask(ctx, n) })
		}
	}
	wg.Wait()
}

// archivedRecovery returns the archive's record of "lsnode recover", if there is one. If the archive cannot be
// read, it returns the copy of that record in the data directory, if any.
func (j *Joining) archivedRecovery(ctx context.Context) ArchivedRecovery {
	if j.config.ArchivedRecovery == nil {
		return ArchivedRecovery{}
	}
	ctx, cancel := context.WithTimeout(ctx, archiveTimeout)
	defer cancel()
	found, err := j.config.ArchivedRecovery(ctx)
	if err == nil {
		return found
	}
	j.config.Logger.Info("check the archive for a recovery", "error", err)
	missed, err := recovery.LoadMissed(j.config.DataDir)
	if err != nil {
		j.config.Logger.Warn("check for a recovery", "error", err)
	}
	return ArchivedRecovery{Recovery: missed}
}

// newestRecovery asks the nodes at the given addresses about the last run of "lsnode recover" in their cluster.
// It ignores nodes with a different cluster ID. It returns the response with the highest recovery epoch, or the
// zero value if no node reports a recovery.
func (j *Joining) newestRecovery(ctx context.Context, addresses []string) (newest recoveryResponse) {
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	answers := make([]recoveryResponse, len(addresses))
	var wg sync.WaitGroup
	for i, address := range addresses {
		wg.Go(func() {
			if err := j.member.CallAddress(ctx, address, methodRecovery, member.Empty{}, &answers[i]); err != nil {
				j.config.Logger.Debug("ask for the last recovery", "address", address, "error", err)
			}
		})
	}
	wg.Wait()
	for _, a := range answers {
		if a.Cluster == j.member.ID() && a.Recovery.Epoch > newest.Recovery.Epoch {
			newest = a
		}
	}
	return newest
}

// Rejoin handles a report, from the node at the given address, that "lsnode recover" was run. If that recovery
// has replaced this node's cluster, Rejoin marks this node as dropped ([member.ErrDropped]) and returns true.
// This node then joins the recovered cluster through that address.
func (j *Joining) Rejoin(ctx context.Context, r state.Recovery, address string) bool {
	if !j.droppedBy(ctx, r) {
		return false
	}
	if err := j.setDropped(append([]string{address}, j.member.Acquaintances()...)); err != nil {
		j.config.Logger.Error("join the recovered cluster", "error", err)
	}
	return true
}

// droppedBy reports whether r, a run of "lsnode recover" on another node, has replaced this node's cluster. A
// cluster that still had a primary when r ran does not count as replaced. This node may have restarted and
// forgotten whether there was a primary, so droppedBy also asks the other members.
func (j *Joining) droppedBy(ctx context.Context, r state.Recovery) bool {
	s := j.member.State()
	if !s.DroppedBy(r, j.primaries.Heard(s), time.Now()) {
		return false
	}
	var lived atomic.Bool
	j.eachOtherMember(ctx, func(ctx context.Context, n state.Node) {
		if j.sawPrimaryThrough(ctx, n, r) {
			lived.Store(true)
		}
	})
	// Report this node's cluster as replaced only if no member saw a primary during the recovery. A canceled
	// ctx may have cut off such a member's response, so return false in that case.
	return !lived.Load() && ctx.Err() == nil
}

// sawPrimaryThrough asks member n whether this node's cluster still had a primary during r, a run of "lsnode
// recover" on another node. It returns false if n does not respond, has only just started, or has moved to the
// new cluster that the recovery created.
func (j *Joining) sawPrimaryThrough(ctx context.Context, n state.Node, r state.Recovery) bool {
	// Ignore a member that has already moved to a new cluster that "lsnode recover" created. That member would
	// report on the new cluster's primary, but the question is about the old cluster.
	var theirs recoveryResponse
	if j.member.CallAddress(ctx, member.At(n), methodRecovery, member.Empty{}, &theirs) == nil &&
		theirs.Recovery.Epoch > j.member.State().Recovered {
		return false
	}
	lived := func(at time.Time) (bool, error) {
		var answer livedResponse
		if err := j.member.CallAddress(ctx, member.At(n), methodLived, livedRequest{At: at}, &answer); err != nil {
			return false, fmt.Errorf("ask node %s: %w", n.Name, err)
		}
		return answer.Lived, nil
	}
	// A node that has just started does not know when its cluster had a primary, so it answers yes for any
	// time. To detect such a node, first ask about a time in the future. This also works with nodes that run an
	// older lsnode.
	if unknown, err := lived(time.Now().AddDate(1, 0, 0)); err != nil || unknown {
		return false
	}
	known, err := lived(r.At)
	return err == nil && known
}
