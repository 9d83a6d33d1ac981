package once

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/sys/durable"
	"github.com/lsnode/lsnode/node/api"
)

// EnvApplication is an environment variable that marks processes started through --exec. Such a process can
// request a database migration with the "lsnode once" command. Migrations run only on the primary, so its node
// may then ask for that role. A request from an operator's shell never has that effect.
const EnvApplication = "LSNODE_UNDER_EXEC"

const (
	// After an upgrade, a former primary may have a migration that the current primary lacks, and may need its
	// role back to run it. reclaimDelay is how long the node waits before asking, in case the current primary
	// runs the migration after all.
	reclaimDelay = 5 * time.Second
	// reclaimTimeout limits a switchover that "lsnode once" triggers.
	reclaimTimeout = 30 * time.Second
)

// Reclaimer lets a restarted node ask for the primary role that it gave up at shutdown. Database migrations run
// only on the primary, and after an upgrade this host may be the only one with the new migration.
type Reclaimer interface {
	// Successor returns the epoch of the primary that took over when this node shut down, or 0 if no such
	// handover is recorded. It also returns 0 after a call to Reclaim, so that the node does not ask to become
	// primary twice.
	Successor() (epoch uint64)
	// Eligible reports whether this node is a voter that accepts the primary role.
	Eligible() bool
	// Reclaim asks the cluster to return the primary role to this node, which gave it up at shutdown. A node
	// may ask only once after its start or a deploy, to avoid repeated switchovers. Later calls fail.
	Reclaim(ctx context.Context) error
}

// mayReclaim reports whether this node may take the primary role back in order to run a migration with "lsnode
// once".
//
// A primary gives up its role when its host restarts for an upgrade. The next primary may lack the new
// migration, and only a primary can run migrations.
//
// This node must not run an outdated migration, but lsnode cannot tell which of two application versions is
// newer. Two conditions therefore ensure that no newer migration ran while this node was away:
//   - This node handed the role directly to the current primary.
//   - The cluster has not started any "lsnode once" command since that handover.
func mayReclaim(s *state.State, req api.Once, successor uint64, eligible bool) bool {
	t, tried := s.Task(req.ID)
	tried = tried && t.End != state.TaskDone // a request waits for a successful task only if that must run again
	begunSince := slices.ContainsFunc(s.Tasks, func(t state.Task) bool { return t.Epoch >= successor })
	return req.UnderExec && successor != 0 && s.Primary.Epoch == successor && eligible && s.Paused == nil && !tried &&
		!begunSince
}

// mayPromote reports whether "lsnode once --promote" may make this node primary. The flag is for orchestrators
// that replace the hosts in a fixed order, so that a new release usually reaches a follower first.
//
// The cluster must have no record of the release. A failing migration therefore moves the role only once, and a
// host that restarts with an earlier release does not move it at all. The switchover would also interrupt a running
// task, so there must be none.
func mayPromote(s *state.State, req api.Once, eligible bool) bool {
	_, tried := s.Task(req.ID)
	return req.Promote && req.UnderExec && eligible && s.Paused == nil && !tried && !slices.ContainsFunc(s.Tasks, s.TaskRuns)
}

// reclaimWatch times how long an "lsnode once" call has waited for the primary to run a migration. After an
// upgrade, only this host may have that migration. If this node was primary before its restart, it asks for the
// role back after reclaimDelay, to run the migration itself.
type reclaimWatch struct {
	// The since field is the time at which [mayReclaim] began to allow a switchover to this node. The
	// switchover is requested reclaimDelay later. The field is zero while that delay is not running.
	since time.Time
	epoch uint64 // of the primary for which the delay is running
	asked bool   // true once a switchover has been requested
}

// The step method is polled while a migration waits for the primary to run it. It requests a switchover, so
// that this node can run the migration itself, once [mayReclaim] or [mayPromote] has allowed that for
// reclaimDelay.
//
// If the switchover fails, the method tells the user and the wait continues. It returns an error only if it
// cannot send a message to the user.
func (w *reclaimWatch) step(ctx context.Context, h Host, req api.Once, report func(api.OnceStep) error) error {
	r := h.Reclaimer()
	if self, primary := h.Names(); r == nil || w.asked || primary == "" || primary == self ||
		!mayReclaim(h.State(), req, r.Successor(), r.Eligible()) && !mayPromote(h.State(), req, r.Eligible()) {
		w.since = time.Time{}
		return nil
	}
	// A new primary may have requested the role for the same release, so it gets the full delay too.
	if epoch := h.State().Primary.Epoch; w.since.IsZero() || epoch != w.epoch {
		w.since, w.epoch = time.Now(), epoch
	}
	if time.Since(w.since) < reclaimDelay {
		return nil
	}
	// In a deploy on all hosts at once, the primary may still be stopping its job worker, or loading the release.
	if primary, _ := h.QueryPrimary(ctx); primary.Deploying { // the switchover reports an unreachable primary
		w.since = time.Now()
		return nil
	}
	w.asked = true
	text := "this node was primary until it was restarted, and no host has run this release: switching over to it"
	if req.Promote {
		text = "no host has run this release: switching over to this node"
	}
	if err := report(api.OnceStep{Step: api.OnceWaiting, Text: text}); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, reclaimTimeout)
	defer cancel()
	if err := r.Reclaim(ctx); err != nil {
		self, _ := h.Names()
		return report(api.OnceStep{Step: api.OnceWaiting,
			Text: fmt.Sprintf("the switchover failed: %v; to retry, run lsnode switchover --to %s", err, self)})
	}
	return nil
}

// handoverRecord is the content of handover.json, which a primary writes if it hands its role to another node
// at shutdown.
type handoverRecord struct {
	Version   int    `json:"version"`
	Cluster   string `json:"cluster"`
	Successor uint64 `json:"successor"` // the epoch of the next primary
}

func handoverPath(dataDir string) string { return filepath.Join(dataDir, "handover.json") }

// RecordHandover records in the data directory that this node has handed the primary role over at shutdown.
// After a restart, the record lets the node ask for the role back. The last argument is the new primary's
// epoch.
func RecordHandover(dataDir, cluster string, successor uint64) error {
	return durable.WriteJSON(handoverPath(dataDir), handoverRecord{Version: 1, Cluster: cluster, Successor: successor}, 0o600)
}

// ReadHandover returns the epoch of the primary that took over when this node shut down, as saved by
// [RecordHandover]. It returns 0 if there is no such record for the given cluster.
func ReadHandover(dataDir, cluster string) (successor uint64) {
	var r handoverRecord
	if err := durable.ReadJSON(handoverPath(dataDir), 1, &r); err != nil || r.Cluster != cluster {
		return 0
	}
	return r.Successor
}

// ForgetHandover deletes the record that this node gave up the primary role at shutdown. The record entitles
// the restarted node to ask for the role back. The node deletes it before asking, so that another restart does
// not repeat the request.
func ForgetHandover(dataDir string) error { return durable.Remove(handoverPath(dataDir)) }
