package cdc

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/node/internal/cdc/sink"
)

// A sink is a receiver of row changes. If a sink is configured on a follower but not on the primary, the
// follower must report which option the primary lacks. The report must not carry over to the next primary.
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
