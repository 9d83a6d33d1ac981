// Package replication ends a primary as a crash would, to show that another node takes over.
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
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/internal/host/backoff"
	"github.com/lsnode/lsnode/node/internal/replication/role"
)

// MethodDrill has the primary end itself as if it had crashed.
const MethodDrill = "node.drill"

const (
	// drillDelay is how long the answer has to reach whoever asked.
	drillDelay = 50 * time.Millisecond
	// drillPatience is how long a drill waits until the others could go on alone.
	drillPatience = 2 * time.Second
)

// drillRequest names the term that is meant: a later one is left alone.
type drillRequest struct {
	Epoch uint64 `json:"epoch"`
}

// Driller is a node's side of it.
type Driller struct {
	*role.Roles
	caughtUp func(id string) bool // tells whether a voter keeps up
}

// New returns a node's.
func NewDriller(r *role.Roles, caughtUp func(id string) bool) *Driller { return &Driller{r, caughtUp} }

// Run has the primary end itself.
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

// Answer implements [MethodDrill]. It refuses where nobody could take over.
func (d *Driller) Answer(ctx context.Context, from string, body []byte) (any, error) {
	var r drillRequest
	if err := json.Unmarshal(body, &r); err != nil {
		return nil, fmt.Errorf("decode request: %w", err)
	}
	if _, member := d.Cluster.State().Nodes[from]; !member {
		return nil, errors.New("who asks is no member")
	}
	term := d.Session()
	if term == nil || uint64(term.Epoch) != r.Epoch || d.Cluster.Role() != cluster.RolePrimary {
		return nil, fmt.Errorf("node %s is not primary in epoch %d", d.Config.Name, r.Epoch)
	}
	if err := d.awaitExpendable(ctx); err != nil {
		return nil, err
	}
	d.Shared.Logger.Warn("a drill was asked for: this process kills itself now, as a crash would", "epoch", r.Epoch, "by", from)
	time.AfterFunc(drillDelay, killSelf)
	return struct{}{}, nil
}

// awaitExpendable waits a little for the others: while syncs are answered all the time,
// each of them lacks something at most moments.
func (d *Driller) awaitExpendable(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, drillPatience)
	defer cancel()
	for {
		if err := d.expendable(); err == nil || !backoff.Sleep(ctx, time.Millisecond) {
			return err
		}
	}
}

// expendable returns nil if the other voters can elect a primary without this
// one: enough of them answer, and keep up.
func (d *Driller) expendable() error {
	voters, left := d.Cluster.Voters(), 0
	for _, id := range voters {
		if id != d.Cluster.Self() && (d.caughtUp(id) || d.Cluster.State().IsWitness(id) && d.Cluster.Alive(id) ||
			archivevoter.Is(id) && d.Cluster.ArchiveVote().Err == nil) {
			left++
		}
	}
	if left <= len(voters)/2 {
		return fmt.Errorf("too few others answer and have caught up, %d of %d voters: they could elect nobody", left,
			len(voters))
	}
	return nil
}

// killSelf ends this process at once, with nothing tidied up.
func killSelf() { _ = syscall.Kill(syscall.Getpid(), syscall.SIGKILL) }
