package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/node/api"
)

func TestStatusAndHistoryShowTiming(t *testing.T) {
	t.Parallel()
	at := time.Date(2026, 5, 6, 7, 8, 9, 0, time.Local)
	n := startNode(t, "t", api.Status{Timing: &api.Timing{Level: "medium", LeaseMS: 2000, Since: at, Reason: "n1 stalled"}})
	n.history = sampleHistory()
	n.history.Timing = []api.TimingChange{{At: at, Epoch: 3, Level: "medium", Was: "lan", Cause: "stall", Reason: "n1 stalled"}}
	for command, want := range map[string]string{
		"status":  "\ntiming medium (auto)   lease 2s   since 2026-05-06 07:08:09   n1 stalled\n",
		"history": "\n3      2026-05-06 07:08:09  medium  lan     stall  n1 stalled\n",
	} {
		if o := call(t, nil, nil, command, "--http", n.address); !strings.Contains(o.out, want) {
			t.Errorf("%s prints no %q: %+v", command, want, o)
		}
	}
}
