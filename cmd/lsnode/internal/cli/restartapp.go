package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/lsnode/lsnode/internal/optional/app/rollout"
	"github.com/lsnode/lsnode/node/api"
)

type restartAppCmd struct {
	localFlags
	jsonFlag
	Node    string        `help:"Restart the application only on this node's host. Default: all hosts." placeholder:"NODE"`
	Timeout time.Duration `help:"How long the application on each host may take to become healthy, including migrations and --exec-stop-timeout." default:"5m"`
}

// Help returns the detailed help text of the command.
func (restartAppCmd) Help() string {
	return `Each node rereads --exec, --exec-primary, --exec-dir, --exec-env-file and --exec-health from its configuration file. ` +
		`The proxy drains each application, and holds or reroutes requests until it is healthy. ` +
		`With two ports in --proxy, the previous release serves until then. ` +
		`The command stops at the first failure and prints the application's last output.`
}

// Run implements "lsnode restart-app". It reports the progress on each host.
func (c *restartAppCmd) Run(a *app) error {
	if c.Timeout <= 0 {
		return usagef("restart the application: --timeout must be positive")
	}
	client, err := c.adminClient()
	if err != nil {
		return err
	}
	var result struct {
		Nodes []api.RestartStep `json:"nodes"`
	}
	err = a.restartApp(&c.localFlags, client, api.RestartApp{Node: c.Node, Timeout: c.Timeout}, func(step api.RestartStep) {
		line := restartLine(step)
		if step.Step == api.RestartBegun {
			a.messagef("%s", line)
			return
		}
		if result.Nodes = append(result.Nodes, step); c.JSON {
			a.messagef("%s", line)
		} else {
			_, _ = fmt.Fprint(a.out, line) // a closed output must not interrupt the deploy
		}
	})
	if err != nil {
		return err
	}
	return c.show(a, result, func() error { return nil })
}

// restartLine returns the line of output for one host's step.
func restartLine(step api.RestartStep) string {
	switch step.Step {
	case api.RestartBegun:
		return fmt.Sprintf("%s: restarting the application\n", printable(step.Node))
	case api.RestartSkipped:
		return fmt.Sprintf("%s: skipped: %s\n", printable(step.Node), printable(step.Text))
	}
	return fmt.Sprintf("%s: restarted, healthy after %.1f s\n", printable(step.Node), step.Seconds)
}

// restartApp asks the node behind client to restart the application, and passes each progress step to the
// report callback. If the application fails on a host, the error includes its last output, if any.
func (a *app) restartApp(f *localFlags, client *api.Client, req api.RestartApp, report func(api.RestartStep)) error {
	begun := false
	end, err := client.RestartApp(a.ctx, req, func(step api.RestartStep) {
		begun = begun || step.Step == api.RestartBegun
		if step.Step == api.RestartBegun && step.Text != "" {
			a.messagef("waiting: %s: %s\n", printable(step.Node), printable(step.Text)) // hosts.sh relies on the prefix
			return
		}
		report(step)
		if step.Step == api.RestartHealthy && step.Text != "" {
			a.messagef("warning: %s: %s\n", printable(step.Node), printable(step.Text))
			a.restartWarnings += step.Text + "\n"
		}
	})
	const unfinished = "a host that was being restarted finishes on its own, and later hosts are unchanged; " +
		"run lsnode restart-app again to complete the deploy"
	switch {
	case err != nil && a.ctx.Err() != nil:
		return errors.New("restart the application: interrupted: " + unfinished)
	case err != nil && begun:
		return fmt.Errorf("restart the application: %w: %s", err, unfinished)
	// The request has already failed. Pass its error through a.request, which adds troubleshooting advice for
	// the user.
	case err != nil:
		return a.request(f, 0, func(context.Context) error { return fmt.Errorf("restart the application: %w", err) })
	case end.Step == api.RestartDone:
		return nil
	case end.Kept:
		return rollout.KeptError{Err: restartFailure(end)}
	}
	return restartFailure(end)
}

// restartFailure returns the error for the final step of a failed restart.
func restartFailure(end api.RestartStep) error {
	if end.Output == "" {
		return fmt.Errorf("restart the application: %s", printableLines(end.Text))
	}
	output := printableLines(strings.TrimRight(strings.ReplaceAll(end.Output, "\r\n", "\n"), "\n"))
	return fmt.Errorf("restart the application: %s\nlast output of the application on %s:\n  %s", printableLines(end.Text),
		printable(end.Node), strings.ReplaceAll(output, "\n", "\n  "))
}

// writeApplication writes the state of the node's application or job worker, if it has one.
func writeApplication(b *strings.Builder, p palette, name string, app *api.Application) {
	if app == nil {
		return
	}
	state := printable(string(app.State))
	if app.State == api.ApplicationFailing {
		state = p.paint(red, state)
	}
	fmt.Fprintf(b, "\n%s: %s", name, state)
	if app.PID != 0 {
		fmt.Fprintf(b, ", pid %d, started %s", app.PID, localTime(app.Since.Format(time.RFC3339)))
	}
	if app.Failures > 0 {
		fmt.Fprintf(b, ", consecutive failures: %d", app.Failures)
	}
	if app.Error != "" {
		fmt.Fprintf(b, ": %s", printableError(app.Error))
	}
	b.WriteByte('\n')
	if app.Warning != "" {
		fmt.Fprintf(b, "warning: %s\n", printableError(app.Warning))
	}
}

// writeDeploy writes the step of the deploy that is in progress on the node, if there is one.
func writeDeploy(b *strings.Builder, st api.Status) {
	d := cmp.Or(st.Application, st.JobWorker, &api.Application{}).Deploy
	if d == nil {
		return
	}
	fmt.Fprintf(b, "\ndeploy: %s, since %s", printable(string(d.Step)), localTime(d.Since.Format(time.RFC3339)))
	if d.PID != 0 {
		fmt.Fprintf(b, ", pid %d", d.PID)
	}
	switch {
	case d.Serving && d.WritesHeld:
		b.WriteString("; the previous release serves reads, and writes wait")
	case d.Serving && d.PID != 0:
		b.WriteString("; the previous release serves")
	}
	if d.Error != "" {
		fmt.Fprintf(b, "; last health check: %s", printableError(d.Error))
	}
	b.WriteByte('\n')
}
