package rollout

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"time"

	"github.com/lsnode/lsnode/node/api"
)

// RefreshTimeout limits a host's restart after a rollback.
const RefreshTimeout = 5 * time.Minute

// Refresh asks one host to restart its application and job worker after a rollback, with the settings in effect. That is
// no deploy.
type Refresh struct {
	// The host first waits until its replica of Database shows the commit of Bookmark.
	Database string `json:"database"`
	Bookmark string `json:"bookmark"`
	// Probe requests only the fields Runs and Busy of the result.
	Probe bool `json:"probe,omitempty"`
}

// Refreshed is the outcome of a [Refresh].
type Refreshed struct {
	Runs bool `json:"runs,omitempty"` // the host runs a process that may have read the database
	Busy bool `json:"busy,omitempty"` // a deploy or a command of "lsnode once" is in progress, so nothing was restarted
	// Omitted is another reason why a process that runs was not restarted.
	Omitted string `json:"omitted,omitempty"`
	Error   string `json:"error,omitempty"`  // why a restarted process is not healthy
	Output  string `json:"output,omitempty"` // its last output
}

// Refresher is a [Cluster] that can also send a [Refresh].
type Refresher interface {
	Cluster
	// Refresh blocks until the node has served the request.
	Refresh(ctx context.Context, node string, req Refresh) (Refreshed, error)
}

// AfterRollback restarts the application on one host after another, so that it forgets the discarded rows. self is the
// name of this node. It returns nil if no host that responds runs an application.
//
// If any host is deploying, it restarts nothing, because it would make that deploy fail on the next host. It stops at the first
// process that does not become healthy in time, so that the other hosts keep serving.
func AfterRollback(ctx context.Context, c Refresher, self string, req Refresh) *api.RollbackRestart {
	primary, epoch := c.Primary()
	hosts, _ := selectHosts(c.Hosts(), primary, "") // only a named host can be missing
	found := probeHosts(ctx, c, hosts, req)
	nothing := func(why string) *api.RollbackRestart {
		return &api.RollbackRestart{Warnings: []string{"the application was not restarted, because " + why +
			"; it may still have the discarded rows in memory, so run lsnode restart-app later"}}
	}
	switch {
	case len(found.busy) > 0:
		return nothing("a deploy or migration is in progress on " + names(found.busy))
	case len(found.running) == 0:
		return nil
	case hosts[0].ID != primary:
		return nothing("the cluster has no primary")
	}
	r := &rollout{cluster: c, primary: hosts[0], lock: LockRequest{Owner: rand.Text(), Node: self, Epoch: epoch}}
	if err := r.sendLock(ctx, r.lock); err != nil {
		return nothing(fmt.Sprintf("it could interrupt a deploy (%v)", err))
	}
	defer r.holdLock(ctx)()
	result := &api.RollbackRestart{Warnings: found.warnings}
	for i, h := range found.running {
		call, cancel := context.WithTimeout(ctx, RefreshTimeout+stopAllowance)
		done, err := c.Refresh(call, h.ID, req)
		timedOut := err != nil && call.Err() != nil
		cancel()
		switch {
		case err != nil && h.Ephemeral:
		case timedOut: // unlike a host that was skipped, this one may have stopped its application
			result.Error = h.Name + ": timed out before the restart was confirmed; run lsnode status" + notRestarted(found.running[i+1:])
			return result
		case err != nil:
			result.Warnings = append(result.Warnings, stillRuns(h, err.Error()))
		case done.Error != "":
			result.Error, result.Output = h.Name+": "+done.Error+notRestarted(found.running[i+1:]), done.Output
			return result
		case done.Busy:
			result.Warnings = append(result.Warnings, stillRuns(h, "a deploy or migration is in progress"))
		case done.Omitted != "":
			result.Warnings = append(result.Warnings, stillRuns(h, done.Omitted))
		case done.Runs:
			result.Nodes = append(result.Nodes, h.Name)
		}
	}
	return result
}

// probed sorts the hosts by their responses to a probe.
type probed struct {
	running, busy []Host
	warnings      []string // about the hosts that have not responded
}

// probeHosts finds the hosts on which a rollback calls for a restart.
func probeHosts(ctx context.Context, c Refresher, hosts []Host, req Refresh) (found probed) {
	req.Probe = true
	for _, h := range slices.DeleteFunc(slices.Clone(hosts), func(h Host) bool { return h.Witness }) {
		if !h.Alive {
			if !h.Ephemeral {
				found.warnings = append(found.warnings, stillRuns(h, "the node is unreachable"))
			}
			continue
		}
		call, cancel := context.WithTimeout(ctx, callTimeout)
		state, err := c.Refresh(call, h.ID, req)
		cancel()
		switch {
		case err != nil:
			found.warnings = append(found.warnings, stillRuns(h, err.Error()))
		case state.Busy:
			found.busy = append(found.busy, h)
		case state.Runs:
			found.running = append(found.running, h)
		}
	}
	return found
}

// stillRuns returns the warning for a host whose application may have outlived the rollback.
func stillRuns(h Host, why string) string {
	return fmt.Sprintf("%[1]s: no restart is confirmed: %[2]s; if the application keeps running there, run lsnode restart-app --node %[1]s later",
		h.Name, why)
}
