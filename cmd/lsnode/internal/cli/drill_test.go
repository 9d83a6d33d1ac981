package cli

import (
	"io"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestDrillJudgesTheFirstTermThatOpened(t *testing.T) {
	t.Parallel()
	term := func(epoch uint64, primary, application string) api.Failover {
		return api.Failover{Epoch: epoch, Primary: primary, Application: application,
			Timeline: []api.Step{{Step: "opened"}, {Step: "wrote"}}}
	}
	const handedBack = "the term of n2 ended before its application was known to be ready, and n1 is primary now"
	for name, c := range map[string]struct {
		terms   []api.Failover
		code    int
		message string
	}{
		"ready":                  {terms: []api.Failover{term(3, "n2", "started")}},
		"ready, then ended":      {[]api.Failover{term(3, "n2", "kept"), term(4, "n1", "awaited")}, 0, "n1 is primary now"},
		"after a failed attempt": {terms: []api.Failover{{Epoch: 2, Primary: "n3"}, term(3, "n2", "started")}},
		"not checked":            {[]api.Failover{term(3, "n2", "")}, 0, "The application on n2 was not checked"},
		"crashed":                {[]api.Failover{term(3, "n2", "awaited"), term(4, "n1", "started")}, 1, handedBack},
		"successor not open yet": {[]api.Failover{term(3, "n2", "awaited"), {Epoch: 4, Primary: "n1"}}, 1, handedBack},
		"hook failed":            {[]api.Failover{term(3, "n2", ""), term(4, "n1", "")}, 1, handedBack},
	} {
		t.Run(name, func(t *testing.T) {
			n := startNode(t, "t", api.Status{Cluster: "c", Node: "n3", Primary: "n1", Epoch: 1})
			n.history.Failovers = append([]api.Failover{term(1, "n1", "started")}, c.terms...)
			// With this timeout, a drill that keeps waiting for an ended term fails the test.
			o := call(t, nil, nil, "drill", "--switchover", "--yes", "--timeout", "1h", "--data-dir", n.dataDir)
			if o.code != c.code {
				t.Errorf("exit status %d, want %d", o.code, c.code)
			}
			if !strings.HasPrefix(o.out, "epoch 3: n2") {
				t.Errorf("the report is %q, want that of epoch 3", o.out)
			}
			if !strings.Contains(o.err, c.message) || (c.message == "") != (o.err == "") {
				t.Errorf("the message is %q, want %q", o.err, c.message)
			}
		})
	}
}

func TestDrillTimeoutExcludesTheConfirmation(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "answers after the timeout")
	const timeout = 3 * time.Second
	n := startNode(t, "t", api.Status{Cluster: "c", Node: "n3", Primary: "n1", Epoch: 1})
	n.history.Failovers = []api.Failover{{Epoch: 2, Primary: "n2", Timeline: []api.Step{{Step: "opened"}, {Step: "wrote"}}}}
	in, keyboard := io.Pipe()
	defer in.Close()
	go func() {
		_, _ = io.WriteString(keyboard, "yes") // blocks until the prompt reads
		time.Sleep(timeout)
		_ = keyboard.Close()
	}()
	var out strings.Builder
	a := &app{ctx: t.Context(), in: in, out: &out, err: &out, settings: &settings{}}
	if code := a.main([]string{"drill", "--switchover", "--timeout", timeout.String(), "--data-dir", n.dataDir}); code != 0 {
		t.Errorf("exit status %d, want 0: %s", code, &out)
	}
}
