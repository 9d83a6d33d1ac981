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
	// reclaimDelay is how long a "lsnode once" request on a restarted former primary waits for the current
	// primary's host to run the command. After that, the node may take the primary role back to run the command
	// itself (see mayReclaim).
	reclaimDelay = 5 * time.Second
	// reclaimTimeout limits the switchover with which a restarted node takes the primary role back.
	reclaimTimeout = 30 * time.Second
)

// Reclaimer is a [Host] that can become primary again after a restart. A primary hands its role to another node
// when it shuts down, and Reclaim takes the role back.
type Reclaimer interface {
	// Successor returns the epoch of the new primary from the last time that this node handed the role over at
	// shutdown. It returns 0 if no such handover is recorded, or if Reclaim has been called since.
	Successor() (epoch uint64)
	// Eligible reports whether this node is a voter that accepts the primary role.
	Eligible() bool
	// Reclaim requests a switchover to this node. It fails if it has been called before.
	Reclaim(ctx context.Context) error
}

// mayReclaim reports whether a "lsnode once" request may move the primary role to this node in order to run its
// command.
//
// Suppose that the primary's host is restarted with a new release of the application. The primary role moves to
// a host that still has the old release, so the new migration never runs. The restarted node should therefore
// take the role back.
//
// However, release IDs have no order, so a host with an outdated release looks like a host with a new one. To
// keep such a host from running its command, only the node that handed the role to the current primary may take
// it back. No "lsnode once" command may have started since that handover.
func mayReclaim(s *state.State, req api.Once, successor uint64, eligible bool) bool {
	_, tried := s.Task(req.ID)
	begunSince := slices.ContainsFunc(s.Tasks, func(t state.Task) bool { return t.Epoch >= successor })
	return req.UnderExec && successor != 0 && s.Primary.Epoch == successor && eligible && s.Paused == nil && !tried &&
		!begunSince
}

// reclaimWatch delays taking the primary role back for a waiting "lsnode once" request. It tracks how long this
// node has been allowed to take the role.
type reclaimWatch struct {
	// since is when this node became allowed to take the primary role back. It is zero while that is not
	// allowed.
	since time.Time
}

// step requests a switchover to this node once the node has been allowed to take the primary role back for
// reclaimDelay. It returns an error only if the report callback fails. A failed switchover is reported to the
// "lsnode once" client, which keeps waiting for its command to run.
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

// ReadHandover returns the epoch of the primary that took over from this node at a shutdown, as recorded in the
// data directory. It returns 0 if there is no readable record for the cluster.
func ReadHandover(dataDir, cluster string) (successor uint64) {
	var r handoverRecord
	if err := durable.ReadJSON(handoverPath(dataDir), 1, &r); err != nil || r.Cluster != cluster {
		return 0
	}
	return r.Successor
}

// ForgetHandover deletes the record that this node handed the primary role over at shutdown. The node needs
// that record to take the role back, so deleting it prevents a second attempt, even after a restart.
func ForgetHandover(dataDir string) error { return durable.Remove(handoverPath(dataDir)) }
