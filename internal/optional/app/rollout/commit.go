package rollout

import (
	"context"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/internal/sys/background"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/node/api"
)

// commitTimeout limits how long a rollout waits for one host's replica to show a [Commit].
const commitTimeout = time.Minute

// Commit asks one host to wait until its replica shows a commit. An application that restarted earlier would load the rows that
// the commit replaces.
type Commit struct {
	Database string        `json:"database"`
	Bookmark string        `json:"bookmark"`
	Timeout  time.Duration `json:"timeout"`
}

// awaitsCommit reports whether the request has named a commit.
func (r *rollout) awaitsCommit() bool { return r.commit.Database != "" }

// skipOutdated leaves out a follower that cannot restart after the commit. The other hosts still restart, because their
// applications would otherwise keep using the rows that the commit replaces.
func (r *rollout) skipOutdated(h Host, cause error) {
	r.outdated = append(r.outdated, h)
	r.report(api.RestartStep{Step: api.RestartSkipped, Node: h.Name, Text: cause.Error()})
}

// awaitCommit waits until the host's replica shows the rollout's commit, if there is one. It reports a wait that lasts.
func (r *rollout) awaitCommit(ctx context.Context, h Host) error {
	if !r.awaitsCommit() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, r.commit.Timeout+callTimeout) // the host's own error is more specific
	defer cancel()
	stopReport := background.Run(func(ctx context.Context) {
		if backoff.Sleep(ctx, waitingInterval) {
			r.report(api.RestartStep{Step: api.RestartBegun, Node: h.Name, Text: "its replica of " + r.commit.Database + " is catching up"})
		}
	})
	defer stopReport()
	if err := r.cluster.AwaitCommit(ctx, h.ID, r.commit); err != nil {
		return fmt.Errorf("cannot confirm that its replica is up to date: %w", err)
	}
	return nil
}
