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

// The nodes that a recovery dropped can still be a quorum of the old configuration. If they return together,
// Raft elects one of them. Before that candidate becomes primary, it looks for a recovery:
//
//	a node of the recovered cluster responds ─▶ discard the Raft state and join through that node
//	only the archive records a recovery      ─▶ keep everything and wait
//	neither can be reached                   ─▶ become primary; TellDropped ends that later
//
// The second case discards nothing because the recovered node may be lost as well. The operator then runs
// "lsnode recover" on an old host, which needs its Raft state.

const (
	peerTimeout    = time.Second     // timeout for asking other nodes about a recovery
	archiveTimeout = 3 * time.Second // timeout for reading the archive's record of a recovery
	recheckPause   = time.Second     // pause between checks while the recovered cluster is unreachable
	warnInterval   = time.Minute     // time between warnings while the recovered cluster is unreachable
)

// NoticeTime is how long the primary of a recovered cluster may need to notify a node that "lsnode recover"
// excluded, counted from that node's start. Older versions do not check for a recovery before an election and
// rely on this notice. Elections that involve such a version are delayed for up to NoticeTime.
const NoticeTime = member.StartTogether + 3*droppedInterval

// ArchivedRecovery is a quorum-loss recovery that was run on another node of this cluster and is recorded
// in the archive.
type ArchivedRecovery struct {
	state.Recovery
	Addresses []string // addresses of the recovered cluster's members
}

// recoveryResponse is the response to methodRecovery.
type recoveryResponse struct {
	Cluster  string         `json:"cluster"`
	Recovery state.Recovery `json:"recovery"`
	Address  string         `json:"address"` // address of the responding node, to join through
}

func (j *Joining) handleRecovery(context.Context, string, member.Empty) (recoveryResponse, error) {
	return recoveryResponse{Cluster: j.member.ID(), Recovery: j.member.State().LastRecovery(),
		Address: j.member.Address()}, nil
}

// Interrupted reports whether this node has not heard from the primary for longer than a failover takes, or
// not at all since it started. Only then can an operator have had reason to run "lsnode recover" on another
// node.
func (j *Joining) Interrupted() bool {
	return time.Since(j.primaries.Heard(j.member.State())) > j.member.Timing().Lease+2*state.ClocksDiffer
}

// AwaitCurrent keeps a candidate from becoming primary of an obsolete cluster. It blocks for as long as a
// quorum-loss recovery on another node is known to have replaced this cluster. The caller must ensure that
// the local replicated state is up to date. In an ordinary failover it returns immediately, without a request
// to the archive or to another node.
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

// Replaced reports whether a recovery on another node is known to have replaced this cluster, either from
// the last [Joining.CheckRecovery] or from a later report by another member.
func (j *Joining) Replaced() bool { return j.replaced.Load() }

// Missed reports whether this node is without a primary and knows that "lsnode recover" on another node has
// replaced its cluster. It also uses the recovery saved in the data directory, because a restarted node
// without a quorum cannot repeat the check.
func (j *Joining) Missed() bool {
	if !j.Interrupted() {
		return false
	}
	s := j.member.State()
	// A read error is ignored here. CheckRecovery logs it when it needs the file.
	missed, err := recovery.LoadMissed(j.config.DataDir)
	return j.Replaced() || err == nil && s.DroppedBy(missed, j.primaries.Heard(s), time.Now())
}

// CheckRecovery asks the archive and the other nodes whether a recovery has replaced this node's cluster. If
// a node of the recovered cluster responds, this node is dropped ([member.ErrDropped]) and joins it.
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
	// Ignore the recovery in the archive if this cluster's own recovery is more recent, or if the archived
	// recovery did not replace this cluster.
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

// shareMissed notifies the other members of a quorum-loss recovery that this node found in the archive. Any
// of them may be the next candidate, or the node on which the operator runs "lsnode recover" next.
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

// eachOtherMember calls the given function concurrently for every other member, with a timeout of
// peerTimeout.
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

// archivedRecovery returns the quorum-loss recovery that the archive records. If the archive is
// unreachable, it returns the recovery that an earlier check saved in the data directory, if any.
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

// newestRecovery asks the nodes at the given addresses for their last recovery. It returns the response
// from this cluster with the highest recovery epoch, or the zero value.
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

// Rejoin handles a quorum-loss recovery that the node at address has reported. If that recovery has replaced
// this node's cluster, Rejoin marks this node as dropped ([member.ErrDropped]) and returns true. This node
// then joins the recovered cluster through that address.
func (j *Joining) Rejoin(ctx context.Context, r state.Recovery, address string) bool {
	if !j.droppedBy(ctx, r) {
		return false
	}
	if err := j.setDropped(append([]string{address}, j.member.Acquaintances()...)); err != nil {
		j.config.Logger.Error("join the recovered cluster", "error", err)
	}
	return true
}

// droppedBy reports whether the quorum-loss recovery r has replaced this node's cluster. It has not if this
// cluster had a primary at that time. A node that has restarted since cannot know that, so the other members
// are asked too.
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
	// If ctx was canceled, a member may have had no chance to report that the cluster stayed alive, so return
	// false.
	return !lived.Load() && ctx.Err() == nil
}

// sawPrimaryThrough asks member n whether this node's cluster had a primary at the time of recovery r. It
// returns false if n does not respond, cannot know, or has joined the recovered cluster.
func (j *Joining) sawPrimaryThrough(ctx context.Context, n state.Node, r state.Recovery) bool {
	// Ignore a member that has already joined the recovered cluster, because its response would describe that
	// cluster and not this one.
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
	// A node that has just started cannot know yet, and reports Lived for any time. To detect such a node,
	// first ask about a time in the future. This also works with older versions.
	if unknown, err := lived(time.Now().AddDate(1, 0, 0)); err != nil || unknown {
		return false
	}
	known, err := lived(r.At)
	return err == nil && known
}
