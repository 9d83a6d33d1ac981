package status

import (
	"testing"

	"github.com/lsnode/lsnode/internal/core/events"
	"github.com/lsnode/lsnode/node/api"
)

// After a restart, old changes that Raft replays from its log produce no events.
//
// Real news is still reported: a restart of the node's guard process, and any change of primary that the node
// has not announced yet.
func TestRestartReplaysNoEvents(t *testing.T) {
	empty := view{replaying: true, archive: api.ArchiveOK, guard: api.Guard{State: api.GuardAlive}}
	early := baseView()
	early.replaying, early.guard.Restarts = true, 1
	current := baseView()
	current.guard.Restarts = 1
	current.terms = []termView{{1, "a"}, {2, "b"}, {3, "a"}}
	current.databases, current.token.keyID = []string{"app", "log"}, "B"
	current.members["c"] = memberView{"n3", true, true}
	later := current
	later.terms = []termView{{1, "a"}, {2, "b"}, {3, "a"}, {4, "b"}}

	for reported, want := range map[uint64]string{
		3: "guard alive, primary n1>n2 4",
		1: "guard alive, primary n1>n2 2, primary n2>n1 3, primary n1>n2 4",
		0: "guard alive, primary n1 3, primary n1>n2 4",
	} {
		stored := []events.Event{{Type: events.Primary, Epoch: reported}, {Type: events.Role, Epoch: 9}}
		var (
			all []events.Event
			was *view
		)
		for _, v := range []view{empty, early, current, later} {
			all = append(all, v.next(was, lastReported(stored))...)
			was = &v
		}
		if got := formatEvents(all); got != want {
			t.Errorf("epoch %d was reported before the restart: %q, want %q", reported, got, want)
		}
	}
}
