package app

import (
	"context"
	"strings"
	"time"

	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/coalesce"
	"github.com/lsnode/lsnode/node/api"
)

// announceInterval is how often a node checks whether the state of its application has changed.
const announceInterval = time.Second

// Announce publishes the states of the application and the job worker by gossip until ctx is done. Every node
// can thus show all applications without querying the other nodes.
func (a *Supervisor) Announce(ctx context.Context) error {
	for {
		a.Cluster.AnnounceApplication(a.announcement())
		if !backoff.Until(ctx, coalesce.After(announceInterval)) {
			return nil
		}
	}
}

// announcement returns "APPLICATION/WORKER", in which each part is a state, or empty if the node has no such
// process. The text is never empty, which distinguishes it from no announcement.
func (a *Supervisor) announcement() string {
	stateOf := func(s *api.Application) string {
		if s == nil {
			return ""
		}
		return string(s.State)
	}
	return stateOf(a.Status()) + "/" + stateOf(a.WorkerStatus())
}

// StatesOf returns the states of a member's application and job worker, as in [api.Node].
func (a *Supervisor) StatesOf(node string) (application, worker api.ApplicationState) {
	if node == a.Cluster.Self() {
		return parseAnnouncement(a.announcement())
	}
	member, _ := a.Cluster.Gossip(node)
	return parseAnnouncement(member.Application)
}

func parseAnnouncement(text string) (application, worker api.ApplicationState) {
	parts := strings.Split(text, "/") // later versions may add parts
	if len(parts) < 2 {
		return api.ApplicationUnknown, api.ApplicationUnknown
	}
	return api.ApplicationState(parts[0]), api.ApplicationState(parts[1])
}
