package cli

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/internal/optional/app/once"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/walstream"
)

// rollbackBookmark is the bookmark of a fakeNode's rollback.
var rollbackBookmark = walstream.Position{Epoch: 1, TXID: 19, Checksum: walstream.ChecksumFlag}.Bookmark()

func (n *fakeNode) RestartApp(_ context.Context, req api.RestartApp, report func(api.RestartStep)) api.RestartStep {
	report(api.RestartStep{Step: api.RestartBegun, Node: "n1"})
	if err := n.record("restart " + req.Database + " " + req.Bookmark); err != nil {
		return api.RestartStep{Step: api.RestartFailed, Text: err.Error()}
	}
	report(api.RestartStep{Step: api.RestartHealthy, Node: "n1"})
	return api.RestartStep{Step: api.RestartDone}
}

// changes returns the node's rollbacks and restarts, without the previews.
func (n *fakeNode) changes() string {
	var verbs []string
	for _, operation := range n.recorded() {
		if !strings.HasSuffix(operation, " true") {
			verbs = append(verbs, strings.Fields(operation)[0])
		}
	}
	return strings.Join(verbs, " ")
}

func TestRollbackRestartsOnlyIfTheUserChoosesIt(t *testing.T) {
	t.Parallel()
	var (
		application = api.Node{Application: api.ApplicationRunning}
		worker      = api.Node{JobWorker: api.ApplicationRunning}
		unreachable = api.Node{Application: api.ApplicationUnknown, JobWorker: api.ApplicationUnknown}
		bare        api.Node
	)
	const hint, both = "caches rows in memory, restart it", "rollback restart"
	for name, c := range map[string]struct {
		other            api.Node // the command's own node runs no application
		args, in         string
		underExec        string
		code             int
		changes, message string
	}{
		"no choice":              {application, "app --yes", "yes\n", "", 2, "", "--no-restart  The application keeps running"},
		"no choice, job worker":  {worker, "app --yes", "", "", 2, "", "reruns lsnode once --every-deploy"},
		"no choice, migration":   {application, "migrated --yes", "", "", 2, "", `undoes the migration "rake db:migrate"`},
		"both choices":           {application, "app --yes --restart --no-restart", "", "", 2, "", "used together"},
		"--restart":              {application, "app --yes --restart", "", "", 0, both, "n1: restarted"},
		"--no-restart":           {application, "app --yes --no-restart", "", "", 0, "rollback", hint},
		"answer yes":             {application, "app", "yes\nYes\n", "", 0, both, "deploys the code"},
		"answer no":              {application, "app", "yes\nno\n", "", 0, "rollback", hint},
		"no second answer":       {application, "app", "yes\n", "", 1, "", "pass --restart or --no-restart"},
		"unclear second answer":  {application, "app", "yes\ny\n", "", 1, "", "nothing was done"},
		"not confirmed":          {application, "app --restart", "no\nyes\n", "", 1, "", "not confirmed"},
		"flag as second answer":  {application, "app --restart", "yes\n", "", 0, both, "n1: restarted"},
		"tenant":                 {application, "acme --yes", "", "", 0, "rollback", hint},
		"tenant, prompt":         {application, "acme", "yes\n", "", 0, "rollback", hint},
		"tenant, --restart":      {application, "acme --yes --restart", "", "", 0, "rollback", "because the database is a tenant"},
		"under exec":             {application, "app --yes", "", "1", 0, "rollback", hint},
		"under exec, --restart":  {application, "app --yes --restart", "", "1", 0, "rollback", "because the application itself"},
		"bare":                   {bare, "app --yes", "", "", 0, "rollback", hint},
		"bare, --restart":        {bare, "app --yes --restart", "", "", 0, "rollback", "because lsnode runs no application"},
		"unreachable":            {unreachable, "app --yes", "", "", 0, "rollback", hint},
		"unreachable, --restart": {unreachable, "app --yes --restart", "", "", 0, both, "n1: restarted"},
	} {
		t.Run(name, func(t *testing.T) {
			n := startNode(t, "lsn1-a", api.Status{Nodes: []api.Node{bare, c.other}})
			args := append(strings.Fields("rollback --txid 16 "+c.args), "--data-dir", n.dataDir)
			got := callWithInput(t, c.in, []string{once.EnvApplication + "=" + c.underExec}, nil, args...)
			if got.code != c.code || n.changes() != c.changes || !strings.Contains(got.err, c.message) {
				t.Errorf("the node did %q, want %q; the command ended with %+v, want status %d and %q", n.changes(), c.changes, got, c.code, c.message)
			}
		})
	}
}

func TestRollbackPrintsItsResultBeforeARestartThatFails(t *testing.T) {
	t.Parallel()
	n := startNode(t, "lsn1-a", api.Status{Nodes: []api.Node{{Application: api.ApplicationRunning}}})
	n.onOperation = func(what string) error {
		if what == "restart app "+rollbackBookmark {
			return errors.New("cannot reach n2")
		}
		return nil
	}
	args := []string{"rollback", "app", "--txid", "16", "--yes", "--restart", "--data-dir", n.dataDir}
	got := call(t, nil, nil, args...)
	before, after, _ := strings.Cut(got.err, "n1: restarting")
	if got.code != 1 || got.out != rollbackBookmark+"\n" || !strings.Contains(before, "To undo this, roll back to commit 18.") {
		t.Errorf("the command ended with %+v, want status 1 and the result before the restart", got)
	}
	if !strings.Contains(after, "the rollback stands") || !strings.Contains(after, "cannot reach n2") {
		t.Errorf("the failure is reported as %q", after)
	}

	got = call(t, nil, nil, append(args, "--json")...)
	var back api.RolledBack
	if err := json.Unmarshal([]byte(got.out), &back); err != nil || got.code != 1 || back.From != "0000000000000012" {
		t.Errorf("with --json, the command ended with %+v: %v", got, err)
	}
}

func TestOnceSuggestsNoRestartBetweenItsRollbacks(t *testing.T) {
	run := &onceRun{cmd: new(onceCmd)}
	got := run.rollbackHint(api.OnceStep{Points: map[string]string{"a": "0000000000000003", "b": "0000000000000007"}})
	if want := ": lsnode rollback a --txid 3 --no-restart; lsnode rollback b --txid 7"; !strings.HasSuffix(got, want) {
		t.Errorf("the hint is %q, want %q", got, want)
	}
}
