package joining

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/cluster/internal/recovery"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/secure"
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
// If only the archive records a recovery, the new cluster may have been lost too. The old nodes keep their Raft
// state, so that the operator can still run "lsnode recover" on one of them.
//
// If no recovery is found, a new cluster may still exist but be unreachable. Its primary keeps trying to
// contact the dropped nodes. Once it succeeds, one side joins the other; see [Joining.TellDropped].

const (
	// archiveTimeout limits the request that checks the archive for a record of "lsnode recover".
	archiveTimeout = 3 * time.Second
	// noticeTimeout limits reading the notice of a node that rejects this node's token.
	noticeTimeout = 3 * time.Second
	// recheckPause is the pause between attempts to reach a cluster that "lsnode recover" rebuilt without this
	// node.
	recheckPause = time.Second
	// warnInterval is how often a node logs a warning while it waits to reach a cluster that "lsnode recover"
	// rebuilt without it.
	warnInterval = time.Minute
)

// peerTimeout limits the requests to other nodes while this node checks whether "lsnode recover" has rebuilt the
// cluster without it. It grows with the lease, to cover a new connection to a distant node.
func (j *Joining) peerTimeout() time.Duration {
	return min(max(time.Second, j.member.Timing().Lease), 3*time.Second)
}

// NoticeTime is how long a primary may need to start up and notify the members that "lsnode recover" has
// removed. A candidate that meets a much higher epoch waits up to NoticeTime for that notice.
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

// The Interrupted method reports whether this node is currently out of contact with a primary. That means no
// contact since startup, or none for longer than one lease duration plus an allowance for clock skew. During
// such an outage, an operator may have rebuilt the cluster elsewhere with "lsnode recover".
func (j *Joining) Interrupted() bool {
	return time.Since(j.primaries.Heard(j.member.State())) > j.member.Timing().Lease+2*state.ClocksDiffer
}

// AwaitCurrent keeps this node from becoming primary if an operator has rebuilt the cluster elsewhere with
// "lsnode recover". In that case it blocks and polls for the new cluster. On reaching that cluster, it arranges
// for this node to stop and rejoin.
//
// To keep an ordinary failover fast, the check runs in only two cases: a recovery is already known, or
// [Joining.Interrupted] reports an outage. The caller must ensure that the local replicated state is up to
// date.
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

// Replaced returns true if this node already knows that an operator has rebuilt the cluster without it, using
// "lsnode recover". Unlike [Joining.CheckRecovery], it does not use the network.
func (j *Joining) Replaced() bool { return j.replaced.Load() }

// The Missed method reports whether this node has no primary and knows that "lsnode recover" has rebuilt the
// cluster without it. That knowledge may come from a file saved before a restart. The file is needed because a
// restarted node without a quorum would not discover the recovery again.
func (j *Joining) Missed() bool {
	if !j.Interrupted() {
		return false
	}
	s := j.member.State()
	// Treat an unreadable file as absent. CheckRecovery logs the error when it needs the file.
	missed, err := recovery.LoadMissed(j.config.DataDir)
	return j.Replaced() || err == nil && s.DroppedBy(missed, j.primaries.Heard(s), time.Now())
}

// CheckRecovery reports whether an operator has rebuilt the cluster without this node, using "lsnode recover".
// It asks the other nodes and reads the archive. If it reaches the new cluster, it also arranges for this node
// to stop and join that cluster.
func (j *Joining) CheckRecovery(ctx context.Context) (replaced bool) {
	defer func() { j.replaced.Store(replaced) }()
	s := j.member.State()
	var (
		wg       sync.WaitGroup
		archived ArchivedRecovery
	)
	wg.Go(func() { archived = j.archivedRecovery(ctx) })
	var addresses []string
	for _, n := range slices.Concat(s.Permanent(), slices.Collect(maps.Values(s.Dropped))) {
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
	// The archive may show that "lsnode recover" was run on another node. Ignore that recovery in two cases:
	//   - This cluster was itself created by a more recent recovery.
	//   - The recovery has not replaced this cluster, for example because this cluster kept working.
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

// shareMissed tells the other members about a recovery that they have missed: an operator has replaced their
// cluster by running "lsnode recover".
//
// A member that receives the notice saves it, and checks for that recovery before it becomes primary in the old
// cluster. If "lsnode recover" is later run on such a member, it picks an epoch above the one in the notice.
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

// eachOtherMember calls the given function concurrently for every other permanent member, and waits for the calls to
// return. Their context expires after peerTimeout.
func (j *Joining) eachOtherMember(ctx context.Context, ask func(context.Context, state.Node)) {
	ctx, cancel := context.WithTimeout(ctx, j.peerTimeout())
	defer cancel()
	var wg sync.WaitGroup
	for _, n := range j.member.State().Permanent() {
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
// It ignores nodes with a different cluster ID. A node that has since rotated the token responds with a notice.
// It returns the response with the highest recovery epoch, or the zero value if no node reports a recovery.
func (j *Joining) newestRecovery(outer context.Context, addresses []string) (newest recoveryResponse) {
	ctx, cancel := context.WithTimeout(outer, j.peerTimeout())
	defer cancel()
	answers := make([]recoveryResponse, len(addresses))
	var wg sync.WaitGroup
	for i, address := range addresses {
		wg.Go(func() {
			err := j.member.CallAddress(ctx, address, methodRecovery, member.Empty{}, &answers[i])
			if errors.Is(err, secure.ErrKeyID) {
				// The refusal may have used up most of the timeout, but it shows that the node is there.
				reading, cancel := context.WithTimeout(outer, noticeTimeout)
				defer cancel()
				answers[i] = recoveryResponse{Cluster: j.member.ID(), Address: address,
					Recovery: j.config.Keys.NoticedRecovery(reading, address)}
			} else if err != nil {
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

// checkSilentVoters runs on the primary. It makes this node rejoin if a voter that appears to be dead belongs to a
// recovered cluster. That cluster normally notifies this node, but cannot once it has rotated the token.
func (j *Joining) checkSilentVoters(ctx context.Context, s *state.State) {
	var addresses []string
	for id, n := range s.Nodes {
		if j.member.IsVoter(id) && !j.member.Alive(id) {
			addresses = append(addresses, member.At(n))
		}
	}
	found := j.newestRecovery(ctx, addresses)
	j.Rejoin(ctx, found.Recovery, found.Address)
}

// The Rejoin method reports whether r, a run of "lsnode recover", has replaced this node's cluster with a new
// one; see droppedBy. If so, it makes this node stop with [member.ErrDropped]. On its next start, the node
// joins the new cluster through the given address.
func (j *Joining) Rejoin(ctx context.Context, r state.Recovery, address string) bool {
	if !j.droppedBy(ctx, r) {
		return false
	}
	if err := j.setDropped(append([]string{address}, j.member.Acquaintances()...)); err != nil {
		j.config.Logger.Error("join the recovered cluster", "error", err)
	}
	return true
}

// droppedBy reports whether r, a run of "lsnode recover", has replaced this node's cluster with a new one.
//
// A recovery replaces only a cluster that was down. The result is false if this node or another member saw the
// old cluster keep working.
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
	// "lsnode recover" replaces only a cluster that was down. Return false if any member saw this cluster keep
	// working since that command ran. Also return false if ctx was canceled, because some responses may be
	// missing.
	return !lived.Load() && ctx.Err() == nil
}

// sawPrimaryThrough asks member n whether the original cluster has kept a primary ever since "lsnode recover"
// was run. If so, that cluster was not down, and the recovery was a mistake. The result is false if the member
// does not respond or cannot know.
func (j *Joining) sawPrimaryThrough(ctx context.Context, n state.Node, r state.Recovery) bool {
	// "lsnode recover" creates a new cluster, and node n may already have joined it. Skip such a node. The
	// question below is whether the original cluster kept a primary, and the node would answer for the new
	// cluster.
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
	// A node that has just started does not know whether its cluster kept a primary, and answers yes by
	// default. To detect such a node, first ask about a date in the future. A node that does know answers no to
	// that. This works with every version.
	if unknown, err := lived(time.Now().AddDate(1, 0, 0)); err != nil || unknown {
		return false
	}
	known, err := lived(r.At)
	return err == nil && known
}
