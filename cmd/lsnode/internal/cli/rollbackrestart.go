// This file handles the restart after "lsnode rollback". Without a restart, the application may keep the discarded rows in memory.
// With one, its start may repeat the mistake. lsnode cannot know what a start does, so the user chooses.

package cli

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lsnode/lsnode/internal/optional/app/once"
	"github.com/lsnode/lsnode/node/api"
)

// rollbackRestartTimeout limits each host's restart. It is the default of "lsnode restart-app".
const rollbackRestartTimeout = 5 * time.Minute

// restartPlan says whether the application restarts after a rollback, and otherwise why not.
type restartPlan int

const (
	restartUndecided restartPlan = iota // the user has yet to choose
	restartChosen
	restartDeclined
	restartNoApplication
	restartOfCaller // it would end the caller, whose start script would then repeat the rollback
	restartOfTenant // one tenant's trouble must not interrupt the others
)

// forDatabase returns the plan for the database of a rollback or its preview.
func (p restartPlan) forDatabase(back api.RolledBack) restartPlan {
	if back.Tenant {
		return restartOfTenant
	}
	return p
}

// obstacle returns why the plan overrides --restart, or "" if it does not.
func (p restartPlan) obstacle() string {
	switch p {
	case restartNoApplication:
		return "lsnode runs no application"
	case restartOfCaller:
		return "the application itself runs this command"
	case restartOfTenant:
		return "the database is a tenant"
	}
	return ""
}

// planRestart returns the plan that follows from the flags and from the processes that the nodes run.
func (c *rollbackCmd) planRestart(a *app, client *api.Client) (restartPlan, error) {
	switch {
	case c.NoRestart:
		return restartDeclined, nil
	case a.settings.env(once.EnvApplication) != "":
		return restartOfCaller, nil
	}
	st, err := requestValue(a, &c.localFlags, c.Timeout, client.Status)
	switch {
	case err != nil:
		return restartUndecided, err
	case c.Restart && slices.ContainsFunc(st.Nodes, mayRunApplication):
		return restartChosen, nil
	case slices.ContainsFunc(st.Nodes, runsApplication):
		return restartUndecided, nil
	}
	return restartNoApplication, nil
}

// mayRunApplication reports whether a node has an application or a job worker, or is unreachable.
func mayRunApplication(n api.Node) bool { return n.Application != "" || n.JobWorker != "" }

// runsApplication reports whether a node is known to have an application or a job worker. An unreachable node does not count, so
// that a script for a cluster without --exec keeps working while a host is down.
func runsApplication(n api.Node) bool {
	return mayRunApplication(n) && n.Application != api.ApplicationUnknown
}

// restartChoices explains both choices. Its arguments are their names.
const restartChoices = `lsnode runs the application, and cannot know whether it needs a restart after the rollback:
  %-12s  The application forgets the discarded rows. Like lsnode restart-app, this deploys the code that is
                now in its directory, and reruns lsnode once --every-deploy. If a migration or a job runs at the
                start, it can repeat the mistake.
  %-12s  The application keeps running, and may keep using discarded rows, such as cached access rules.
`

// askRestart asks whether to restart the application, given the rollback's preview. With --yes, it explains the flags and fails.
func (c *rollbackCmd) askRestart(a *app, preview api.RolledBack) (restartPlan, error) {
	if c.Yes {
		a.messagef(restartChoices, "--restart", "--no-restart")
		reportUndone(a, preview.Undone)
		return restartUndecided, usagef("nothing was changed; with --yes, also pass --restart or --no-restart")
	}
	a.messagef(restartChoices, "yes", "no")
	switch a.prompt("Restart the application after the rollback?") {
	case "yes":
		return restartChosen, nil
	case "no":
		return restartDeclined, nil
	}
	return restartUndecided, errors.New("the answer was neither yes nor no, so nothing was done; pass --restart or --no-restart to skip that prompt")
}

// restartAfter restarts the application on each host once its replica shows the rollback. The progress goes to standard
// error, because standard output holds the rollback's result.
func (c *rollbackCmd) restartAfter(a *app, client *api.Client, back api.RolledBack) error {
	req := api.RestartApp{Database: c.DB, Bookmark: back.Bookmark, Timeout: rollbackRestartTimeout}
	if err := a.restartApp(&c.localFlags, client, req, func(step api.RestartStep) { a.messagef("%s", restartLine(step)) }); err != nil {
		return fmt.Errorf("the rollback stands, so do not repeat it, but the application has not restarted on every host: %w", err)
	}
	a.messagef("Restart any other process that caches rows in memory.\n")
	return nil
}
