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
	// reclaimDelay is how long a request waits for the primary's host to run the command. After that, a node
	// that was primary until its restart may take the role back (see mayReclaim).
	reclaimDelay = 5 * time.Second
	// reclaimTimeout limits the switchover.
	reclaimTimeout = 30 * time.Second
)

// Reclaimer is a [Host] that can take back the primary role which it handed over when it stopped.
type Reclaimer interface {
	// Successor returns the epoch of the primary to which this node handed over when it last stopped. It returns
	// 0 if the node did not hand over then, or if Reclaim has been called since.
	Successor() (epoch uint64)
	// Eligible reports whether this node is a voter that accepts the primary role.
	Eligible() bool
	// Reclaim requests a switchover to this node. It fails if it has been called before.
	Reclaim(ctx context.Context) error
}

// mayReclaim reports whether a "lsnode once" request may move the primary role to this node in order to run
// its command.
//
// Restarting lsnode on the primary's host with a new release hands the role to a host with the old release,
// where the new migration would never run. But release IDs are unordered, so a stale release looks the same
// as a new one. To be safe, only a node that was primary until it stopped may reclaim the role, and only if
// no task has started since.
func mayReclaim(s *state.State, req api.Once, successor uint64, eligible bool) bool {
	_, tried := s.Task(req.ID)
	begunSince := slices.ContainsFunc(s.Tasks, func(t state.Task) bool { return t.Epoch >= successor })
	return req.UnderExec && successor != 0 && s.Primary.Epoch == successor && eligible && s.Paused == nil && !tried &&
		!begunSince
}

// reclaimWatch tracks how long mayReclaim has been true for one waiting request.
type reclaimWatch struct {
	since time.Time // when mayReclaim became true; zero while it is false
}

// step requests a switchover to this node once mayReclaim has been true for reclaimDelay. It returns an error
// only if report fails. After a failed switchover, the request keeps waiting.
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

// ReadHandover returns the epoch passed to RecordHandover, or 0 if there is no readable record for the
// cluster.
func ReadHandover(dataDir, cluster string) (successor uint64) {
	var r handoverRecord
	if err := durable.ReadJSON(handoverPath(dataDir), 1, &r); err != nil || r.Cluster != cluster {
		return 0
	}
	return r.Successor
}

// ForgetHandover deletes the file written by RecordHandover, so that the node reclaims the primary role at
// most once, even across restarts.
func ForgetHandover(dataDir string) error { return durable.Remove(handoverPath(dataDir)) }
