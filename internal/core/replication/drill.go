package replication

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/archivevoter"
	"github.com/lsnode/lsnode/cluster/majority"
	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/node/api"
)

// MethodDrill is the RPC that asks the primary to kill its own process, simulating a crash.
const MethodDrill = "node.drill"

const (
	// drillDelay is how long the primary waits before it kills itself, so that its response can reach the
	// caller.
	drillDelay = 50 * time.Millisecond
	// drillReadyTimeout is how long the primary waits for the other voters to be able to take over, before it
	// kills itself in a failover drill. If they are not ready in time, it rejects the drill.
	drillReadyTimeout = 2 * time.Second
)

// drillRequest names the epoch whose primary is to be killed, so that a delayed request cannot kill a later
// primary.
type drillRequest struct {
	Epoch uint64 `json:"epoch"`
}

// Driller runs failover drills, which kill the primary to show that another node takes over.
type Driller struct {
	*role.Roles
	caughtUp func(id string) bool // reports whether a voter keeps up with the primary
}

// NewDriller returns a Driller for this node.
func NewDriller(r *role.Roles, caughtUp func(id string) bool) *Driller { return &Driller{r, caughtUp} }

// Run asks the current primary to kill itself.
func (d *Driller) Run(ctx context.Context) (api.Killed, error) {
	primary := d.Primary()
	if primary == "" {
		return api.Killed{}, fmt.Errorf("drill: %w", api.ErrNoPrimary)
	}
	s := d.Cluster.State()
	killed := api.Killed{Node: s.Nodes[primary].Name, Epoch: s.Primary.Epoch}
	if err := d.Cluster.Call(ctx, primary, MethodDrill, drillRequest{Epoch: killed.Epoch}, nil); err != nil {
		return api.Killed{}, fmt.Errorf("drill: %w: %w", api.ErrRefused, err)
	}
	return killed, nil
}

// HandleDrill serves a request to test failover by killing this primary's process. It refuses if the other
// voters could not elect a replacement. The request must come from a member and name the current epoch.
func (d *Driller) HandleDrill(ctx context.Context, from string, body []byte) (any, error) {
	var r drillRequest
	if err := json.Unmarshal(body, &r); err != nil {
		return nil, fmt.Errorf("decode request: %w", err)
	}
	if _, member := d.Cluster.State().Nodes[from]; !member {
		return nil, errors.New("the requesting node is not a cluster member")
	}
	term := d.Session()
	if term == nil || uint64(term.Epoch) != r.Epoch || d.Cluster.Role() != cluster.RolePrimary {
		return nil, fmt.Errorf("node %s is not primary in epoch %d", d.Config.Name, r.Epoch)
	}
	if err := d.awaitCanFailOver(ctx); err != nil {
		return nil, err
	}
	d.Shared.Logger.Warn("failover drill requested; killing this process to simulate a crash", "epoch", r.Epoch, "by", from)
	time.AfterFunc(drillDelay, killSelf)
	return struct{}{}, nil
}

// awaitCanFailOver waits up to drillReadyTimeout for enough followers to catch up that a failover would
// succeed. It polls because busy followers are slightly behind most of the time.
func (d *Driller) awaitCanFailOver(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, drillReadyTimeout)
	defer cancel()
	for {
		if err := d.checkCanFailOver(); err == nil || !backoff.Sleep(ctx, time.Millisecond) {
			return err
		}
	}
}

// checkCanFailOver returns nil if enough other voters are reachable and caught up to elect a primary
// without this node.
func (d *Driller) checkCanFailOver() error {
	voters, available := d.Cluster.Voters(), 0
	for _, id := range voters {
		if id != d.Cluster.Self() && (d.caughtUp(id) || d.Cluster.State().IsWitness(id) && d.Cluster.Alive(id) ||
			archivevoter.Is(id) && d.Cluster.ArchiveVote().Err == nil) {
			available++
		}
	}
	if !majority.Of(len(voters)).Reached(available) {
		return fmt.Errorf("too few other voters are reachable and caught up to elect a primary (%d of %d voters)", available,
			len(voters))
	}
	return nil
}

// killSelf terminates this process immediately, without any cleanup.
func killSelf() { _ = syscall.Kill(syscall.Getpid(), syscall.SIGKILL) }
