package cdc

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/internal/optional/cdc/sink"
)

// Only the primary delivers row changes to sinks such as webhooks. If a sink is configured only on a follower,
// primaryCheck.problem must return an error that names the missing option. A new primary may have different
// options, so the error must not outlast the epoch.
func TestPrimaryCheck(t *testing.T) {
	var c primaryCheck
	pairs := []sink.Pair{{Receiver: "crm", Database: "app"}}
	for want, response := range map[string]sinksResponse{
		"n3, runs without --changes-to crm": {},
		"without --changes app":             {Changes: []string{"web"}, Sinks: map[string][]string{"crm": nil}},
		"without db=app":                    {Changes: []string{"*"}, Sinks: map[string][]string{"crm": {"web"}}},
		"<nil>":                             {Changes: []string{"*"}, Sinks: map[string][]string{"crm": {"a*"}}},
	} {
		c.record(2, "n3", response, pairs)
		since, err := c.problem(2, "crm", "app")
		if !strings.Contains(fmt.Sprint(err), want) || since.IsZero() != (err == nil) {
			t.Errorf("%+v: %v since %v, want %q", response, err, since, want)
		}
		if c.record(2, "n3", response, pairs) {
			t.Errorf("%+v: reported twice", response)
		}
		if _, err := c.problem(3, "crm", "app"); err != nil {
			t.Errorf("under the next primary: %v", err)
		}
	}
}
