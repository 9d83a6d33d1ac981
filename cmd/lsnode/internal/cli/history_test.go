package cli

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// sampleHistory returns a history with two entries: the cluster's start, and a failover that lost four commits.
func sampleHistory() api.History {
	at := func(ms int) time.Time {
		return time.Date(2026, 5, 6, 7, 8, 9, 0, time.Local).Add(time.Duration(ms) * time.Millisecond)
	}
	return api.History{Failovers: []api.Failover{
		{Epoch: 1, Primary: "n1", Cause: "start", At: at(-1000)},
		{
			Epoch: 3, Primary: "n2", Was: "n1", Cause: "guard", At: at(700), OutageMS: 712.4,
			Timeline: []api.Step{
				{At: at(0), Step: "contact", Text: "last sign of life of n1"}, {At: at(700), Step: "promoted", Text: "n2 is promoted"},
				{At: at(712), Step: "opened", Text: "its databases are open for writing\x1b"}, {At: at(15_300), Step: "wrote", Text: "first commit"},
			},
			Candidates:         []api.Candidate{{Node: "n2", Positions: map[string]string{"app": "1/0000000000000010", "log": "1/000000000000000a"}, More: 2}, {Node: "n3"}},
			QuarantinedCommits: 4, Quarantined: []api.Quarantined{{Node: "n1", Database: "app", ID: "x-app", Commits: 4}},
		},
	}}
}

const sampleHistoryTable = `EPOCH  WHEN                 PRIMARY  BEFORE  CAUSE  OUTAGE  QUARANTINED
1      2026-05-06 07:08:08  n1       -       start  -       -
3      2026-05-06 07:08:09  n2       n1      guard  712 ms  4

`

const sampleHistorySteps = `epoch 3: n2 after n1: lsnode exited, hung or could not renew its lease over the network, and its guard fenced the databases
  07:08:09.000  +0 ms    last sign of life of n1
  07:08:09.700  +700 ms  n2 is promoted
  07:08:09.712  +712 ms  its databases are open for writing?
  07:08:24.300  +15.3s   first commit
  n2 had: app at commit 16 of epoch 1, log at commit 10 of epoch 1, and 2 more
  n3 had: no replicated commits
  writes were unavailable for 712 ms
  at least 4 commits of app are in quarantine on n1: x-app
`

func TestHistory(t *testing.T) {
	t.Parallel()
	n := startNode(t, "t", api.Status{})
	if o := call(t, nil, nil, "history", "--http", n.address); o.out != "no change of primary is recorded\n" || o.code != 0 {
		t.Errorf("%+v", o)
	}
	n.history = sampleHistory()
	for _, tt := range []struct{ args, want string }{
		{"", sampleHistoryTable + sampleHistorySteps},
		{"3", sampleHistorySteps},
		{"1", "epoch 1: n1: the first primary\n"},
	} {
		o := call(t, nil, nil, append([]string{"history", "--http", n.address}, strings.Fields(tt.args)...)...)
		if o.out != tt.want || o.code != 0 || strings.Contains(o.err, `"guard" means`) != (tt.args == "") {
			t.Errorf("history %s: %d %s\n%s\nwant\n%s", tt.args, o.code, o.err, o.out, tt.want)
		}
	}
	if o := call(t, nil, nil, "history", "2", "--http", n.address); o.code != 1 || !strings.Contains(o.err, "no change of primary is recorded for epoch 2") {
		t.Errorf("%+v", o)
	}
	var h api.History
	if o := call(t, nil, nil, "history", "--json", "--http", n.address); json.Unmarshal([]byte(o.out), &h) != nil || len(h.Failovers) != 2 {
		t.Errorf("%+v", o)
	}
}

func TestDrill(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "is slow")
	status := api.Status{Cluster: "c", Node: "n2", Primary: "n1", Epoch: 2, Nodes: []api.Node{{Name: "n1", ID: "id1"}}}
	n := startNode(t, "t", status)
	n.history = sampleHistory()
	for _, tt := range []struct {
		name, answers string
		args          []string
		code          int
		out, err      string // out is the exact expected stdout; err is an expected substring of stderr.
		done          string
	}{
		{"asked and not confirmed", "no\n", []string{"--kill"}, 1, "", "Kill lsnode on n1? ", ""},
		{"kill", "yes\n", []string{"--kill"}, 0, sampleHistorySteps, "", "drill"},
		{"switchover", "", []string{"--switchover", "--to", "n2", "--yes"}, 0, sampleHistorySteps, "", "switchover n2"},
		{"to the primary", "", []string{"--switchover", "--to", "n1", "--yes"}, 1, "", "n1 is already the primary", ""},
		{"to the primary's ID", "", []string{"--switchover", "--to", "id1", "--yes"}, 1, "", "n1 is already the primary", ""},
		{"kill whom", "", []string{"--kill", "--to", "n2"}, 2, "", "--to requires --switchover", ""},
		{"what", "", nil, 2, "", "--kill", ""},
		{"both", "", []string{"--kill", "--switchover"}, 2, "", "--kill", ""},
	} {
		n.operations = nil
		o := callWithInput(t, tt.answers, nil, nil, append([]string{"drill", "--data-dir", n.dataDir}, tt.args...)...)
		if o.code != tt.code || o.out != tt.out || !strings.Contains(o.err, tt.err) || strings.Join(n.recorded(), ",") != tt.done {
			t.Errorf("%s: %d\n%s\n%s\ndone %v; want %d, %q", tt.name, o.code, o.out, o.err, n.recorded(), tt.code, tt.err)
		}
	}
	// "drill --kill" refuses to kill the primary if it cannot reach another node from which to watch the
	// failover.
	n.status.Node = "n1"
	o := call(t, nil, nil, "drill", "--kill", "--yes", "--data-dir", n.dataDir)
	if o.code != 1 || !strings.Contains(o.err, "run this on a follower") {
		t.Errorf("%+v", o)
	}
	// "lsnode drill" triggers a test failover and waits for a higher epoch to appear. It must time out if none
	// does. The fake node never reports a failover beyond epoch 3, so start the drill in epoch 3.
	n.status.Node, n.status.Epoch = "n2", 3
	for _, timeout := range []string{"300ms", "3s", "30s"} {
		o = call(t, nil, nil, "drill", "--kill", "--yes", "--timeout", timeout, "--data-dir", n.dataDir)
		if !strings.HasPrefix(o.err, "lsnode: drill: request to node") { // on a busy machine, the trigger can time out
			break
		}
	}
	if o.code != 1 || !strings.Contains(o.err, "wait for a new writable primary") {
		t.Errorf("%+v", o)
	}
}

// The host that supplies the first database has no position yet, which must not read as if it had no data.
func TestHistoryOmitsPositionsBeforeAdoption(t *testing.T) {
	t.Parallel()
	var b strings.Builder
	writeFailover(&b, api.Failover{Epoch: 1, Primary: "web1", Candidates: []api.Candidate{{Node: "web1"}, {Node: "web2"}}})
	if strings.Contains(b.String(), " had") {
		t.Errorf("the history lists positions:\n%s", &b)
	}
}

func TestHistoryReportsTheApplication(t *testing.T) {
	t.Parallel()
	for state, want := range map[string]string{
		"started": "writes were unavailable for 13.1s (the databases: 55 ms), until the application had started",
		"kept":    "the application kept running",
		"awaited": "the databases were read-only for 55 ms; the application is not known",
	} {
		f := api.Failover{Epoch: 2, OutageMS: 55, Application: state, ApplicationOutageMS: 13_100}
		var b strings.Builder
		writeHistory(&b, false, api.History{Failovers: []api.Failover{f}})
		if writeFailover(&b, f); !strings.Contains(b.String(), want) || !strings.Contains(b.String(), "APP-OUTAGE") {
			t.Errorf("%s:\n%s", state, &b)
		}
	}
}
