package once

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/walstream/durable"
)

// EnvApplication is set in the environment of an application that runs under --exec, so that "lsnode once"
// can tell a start script from an operator's shell.
const EnvApplication = "LSNODE_UNDER_EXEC"

const (
	// A restarted former primary may take the primary role back, so that "lsnode once" can run a new release's
	// migration on its host. reclaimDelay is how long the node waits first. The delay gives the current
	// primary's host a chance to run the migration.
	reclaimDelay = 5 * time.Second
	// reclaimTimeout limits the switchover that makes a restarted node primary again, so that "lsnode once" can
	// run a migration on its host.
	reclaimTimeout = 30 * time.Second
)

// Reclaimer is a [Host] that can become primary again after a restart. A primary hands its role to another node
// when it shuts down, and Reclaim takes the role back.
type Reclaimer interface {
	// Successor returns the epoch of the primary that replaced this node when this node shut down. It returns 0
	// if no such handover is recorded, or if this node has already tried to take the role back.
	Successor() (epoch uint64)
	// Eligible reports whether this node is a voter that accepts the primary role.
	Eligible() bool
	// Reclaim requests a switchover to this node. A node process gets only one attempt, so later calls fail.
	Reclaim(ctx context.Context) error
}

// mayReclaim reports whether this node may take the primary role back in order to run a "lsnode once" command,
// such as a migration.
//
// Suppose that the primary's host is restarted with a new release of the application. The primary role moves to
// a host that still has the old release. Migrations run only on the primary, so the new one would never run.
// The restarted node should therefore take the role back.
//
// Release IDs have no order, so lsnode cannot tell a new release from an outdated one. Two conditions guard
// against running an outdated migration:
//   - This node handed the role directly to the current primary.
//   - The cluster has not started any "lsnode once" command since that handover.
func mayReclaim(s *state.State, req api.Once, successor uint64, eligible bool) bool {
	_, tried := s.Task(req.ID)
	begunSince := slices.ContainsFunc(s.Tasks, func(t state.Task) bool { return t.Epoch >= successor })
	return req.UnderExec && successor != 0 && s.Primary.Epoch == successor && eligible && s.Paused == nil && !tried &&
		!begunSince
}

// reclaimWatch is a timer for one waiting "lsnode once" call. The call's command can run only on the primary,
// so a restarted former primary may ask for its role back. reclaimWatch delays that switchover by reclaimDelay.
type reclaimWatch struct {
	// since is when this node first met the conditions for requesting a switchover to itself (see mayReclaim).
	// It is reset to zero when the conditions no longer hold or the request is made.
	since time.Time
}

// step checks whether this node may become primary again in order to run a "lsnode once" command. When the
// answer has been yes for a period of reclaimDelay, step requests a switchover.
//
// A failed switchover is only reported to the user, and "lsnode once" keeps waiting. step returns an error only
// if the report callback fails.
func (w *reclaimWatch) step(ctx context.Context, h Host, req api.Once, report func(api.OnceStep) error) error {
	r, ok := h.(Reclaimer)
	if _, primary := h.Names(); !ok || primary == "" || !mayReclaim(h.State(), req, r.Successor(), r.Eligible()) {
		w.since = time.Time{}
		return nil
	}
	if w.since.IsZero() {
		w.since = time.Now()
	}
	if time.Since(w.since) < reclaimDelay {
		return nil
	}
	w.since = time.Time{}
	if err := report(api.OnceStep{Step: api.OnceWaiting,
		Text: "this node was primary until it was restarted, and no host has run this release: switching over to it"}); err != nil {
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
// successor is the new primary's epoch.
func RecordHandover(dataDir, cluster string, successor uint64) error {
	return durable.WriteJSON(handoverPath(dataDir), handoverRecord{Version: 1, Cluster: cluster, Successor: successor}, 0o600)
}

// ReadHandover returns the epoch that [RecordHandover] saved in the data directory. That epoch belongs to the
// primary that replaced this node when this node shut down. The result is 0 if there is no readable record for
// the given cluster.
func ReadHandover(dataDir, cluster string) (successor uint64) {
	var r handoverRecord
	if err := durable.ReadJSON(handoverPath(dataDir), 1, &r); err != nil || r.Cluster != cluster {
		return 0
	}
	return r.Successor
}

// ForgetHandover deletes the file that [RecordHandover] wrote when this node gave up the primary role at
// shutdown. The file entitles the node to ask for the role back. The node deletes it before asking, so that it
// asks only once, even across restarts.
func ForgetHandover(dataDir string) error { return durable.Remove(handoverPath(dataDir)) }
