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

// When a cluster has lost its quorum, an operator can run "lsnode recover" on a surviving node. That node
// starts a new cluster and drops all other nodes. If enough dropped nodes come back, they still form a quorum
// of the old cluster and elect a Raft leader. To avoid a second primary, that leader first checks whether a
// recovery has happened:
//
//	a node of the new cluster responds   ─▶ discard the Raft state and join through that node
//	only the archive records a recovery  ─▶ keep everything and wait
//	no recovery is found                 ─▶ become primary
//
// In the second case, the new cluster may have been lost as well. The operator would then run "lsnode recover"
// on one of the old nodes, so those must keep their Raft state.
//
// In the third case, a new cluster may exist but be unreachable. Its primary keeps trying to contact the
// dropped nodes, so that the two clusters merge later (see [Joining.TellDropped]).

const (
	// peerTimeout limits the requests in which nodes exchange what they know about a run of "lsnode recover".
	peerTimeout = time.Second
	// archiveTimeout limits the request that checks the archive for a record of "lsnode recover".
	archiveTimeout = 3 * time.Second
	// recheckPause is the pause between attempts to reach a cluster that "lsnode recover" rebuilt without this
	// node.
	recheckPause = time.Second
	// warnInterval is how often a node logs a warning while it waits to reach a cluster that "lsnode recover"
	// rebuilt without it.
	warnInterval = time.Minute
)

// NoticeTime limits how long an election is postponed for the sake of a node that runs an older lsnode.
//
// If "lsnode recover" has rebuilt the cluster without such a node, the node does not find that out by itself
// and may try to become primary. The rebuilt cluster's primary has to notify it. NoticeTime allows for that
// primary to start and send a few notices.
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

// AwaitCurrent keeps this node from becoming primary of an obsolete cluster. A cluster is obsolete once an
// operator has run "lsnode recover" on another node to start a new one. In that case AwaitCurrent blocks,
// normally until ctx is done, and keeps trying to reach the new cluster so that this node can join it.
//
// In an ordinary failover it returns immediately, without any network request. The caller must ensure that the
// local replicated state is up to date.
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

// Replaced reports whether this node has learned that its cluster is obsolete, because "lsnode recover" started
// a new cluster on another node. It sends no request. The node learns this from [Joining.CheckRecovery] or from
// another member.
func (j *Joining) Replaced() bool { return j.replaced.Load() }

// Missed reports whether this node is stranded: it has no primary, and it knows that "lsnode recover" has
// rebuilt the cluster without it.
//
// Missed also consults a note of that recovery in the data directory. A restarted node depends on the note,
// because it looks for a recovery again only after winning an election, which may never happen.
func (j *Joining) Missed() bool {
	if !j.Interrupted() {
		return false
	}
	s := j.member.State()
	// Read the file that notes whether "lsnode recover" rebuilt the cluster without this node. Treat an
	// unreadable file as absent; CheckRecovery logs the error when it needs the file.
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
	// A run of "lsnode recover" found in the archive does not always make this node's cluster obsolete. Ignore
	// the run if this cluster comes from a later recovery, or if, for example, it kept working with a primary
	// throughout.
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

// shareMissed tells the other members that "lsnode recover" has rebuilt the cluster without them, as this node
// has learned from the archive. Each member saves the news. If it is elected later, it then knows not to become
// primary. If it is recovered itself, it picks an epoch above the rebuilt cluster's.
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

// archivedRecovery checks the archive for evidence that an operator has rebuilt this cluster on another node
// with "lsnode recover". It returns the zero value if there is none. If the archive is unreadable, it falls
// back to what this node saved earlier in its data directory.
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

// Rejoin handles the news that "lsnode recover" has started a new cluster, which is reachable at the given
// address. If that makes this node's cluster obsolete, Rejoin returns true. It also tells this node to stop
// with [member.ErrDropped] and to join the new cluster when it starts again.
func (j *Joining) Rejoin(ctx context.Context, r state.Recovery, address string) bool {
	if !j.droppedBy(ctx, r) {
		return false
	}
	if err := j.setDropped(append([]string{address}, j.member.Acquaintances()...)); err != nil {
		j.config.Logger.Error("join the recovered cluster", "error", err)
	}
	return true
}

// droppedBy reports whether this node must give up its cluster because "lsnode recover" started a new one on
// another node.
//
// The command is meant for a cluster that is down. If this cluster kept working with a primary, the command was
// a mistake, and droppedBy returns false. This node may have restarted and forgotten that primary, so droppedBy
// also asks the other members.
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
	// If any member confirms that this cluster kept working while "lsnode recover" ran, keep the cluster. Also
	// keep it if ctx was canceled, because such a confirmation may have been cut off.
	return !lived.Load() && ctx.Err() == nil
}

// sawPrimaryThrough reports whether a member can confirm that this cluster kept working while "lsnode recover"
// ran on another node. It returns false if the member does not respond, has only just started, or has already
// joined the new cluster that the command created.
func (j *Joining) sawPrimaryThrough(ctx context.Context, n state.Node, r state.Recovery) bool {
	// First check which cluster the member is in. If it has joined the new one that "lsnode recover" created,
	// it can no longer say whether the old cluster had a primary.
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
	// Before asking the member whether its cluster had a primary at the time of the recovery, ask about a date
	// next year. A member that has just started cannot know and always answers yes, so a yes here exposes it.
	// This trick also works with older versions of lsnode.
	if unknown, err := lived(time.Now().AddDate(1, 0, 0)); err != nil || unknown {
		return false
	}
	known, err := lived(r.At)
	return err == nil && known
}
