//go:build linux && cgo

package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"time"

	"github.com/lsnode/lsnode/internal/optional/app"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/systemd"
	"github.com/lsnode/lsnode/node"
	"github.com/lsnode/lsnode/node/api"
)

// deployTimeout is how long a restarted application may take to become healthy, including its migrations.
const deployTimeout = 15 * time.Minute

// targetTimeout is how long setup waits for the node to respond, know a primary and finish another deploy.
const targetTimeout = 10 * time.Second

// standbyAdvice ends the summary on a host that has not run the application's command, and so has no evidence that it
// works. It is empty for a host that never becomes primary.
func (h host) standbyAdvice(cfg node.Config, name string) string {
	if cfg.NoPromote || cfg.Nonvoter || cfg.Ephemeral {
		return ""
	}
	return fmt.Sprintf(`; to test the application on this standby, run "lsnode drill --switchover%s"`, asFlags("to", h.cli.Printable(name)))
}

// deployTarget is a running node that can restart its application.
type deployTarget struct {
	name        string
	runsProgram bool // false on a standby, which only stores the settings
}

// findDeployTarget returns the local node if a restart of its application is enough to apply the plan, and the node responds
// and knows a primary. Otherwise it returns nil. It waits for an election, which the setup of another host may have caused.
//
// It refuses a plan that would interrupt another deploy, whether by restarting the application or the node.
func (v view) findDeployTarget(ctx context.Context, p servicePlan) (_ *deployTarget, refusal error) {
	isDeploy, restartsNode := v.isDeploy(p), v.needsRestart(p.files())
	client, err := api.LocalClient(v.dataDir())
	if err != nil || !(isDeploy || restartsNode) {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, targetTimeout)
	defer cancel()
	runs := func(p *api.Application) bool { return p != nil && p.State != api.ApplicationStopped }
	for {
		st, err := client.Status(ctx)
		switch process := cmp.Or(st.Application, st.JobWorker); {
		case err != nil:
			return nil, refusal
		case process != nil && process.State == api.ApplicationRestarting:
			refusal = fmt.Errorf("%w; nothing was changed", app.RestartRefusal(st.Application, st.JobWorker))
		case process == nil, !isDeploy:
			return nil, nil
		case st.Primary != "":
			return &deployTarget{name: st.Node, runsProgram: runs(st.Application) || runs(st.JobWorker)}, nil
		default:
			refusal = nil
		}
		backoff.Sleep(ctx, servicePollInterval) // once ctx is done, the next request fails
	}
}

// deploy installs the planned configuration and environment, and restarts the application on the local node. The
// plan must change only the application's settings and variables. If the application does not
// become healthy, deploy restores the old files and restarts the application again.
//
// Backups of the old files stay on disk until the application is healthy. If the deploy is interrupted, they tell
// the next "lsnode setup" to deploy again, even though the files look up to date.
//
// If no application runs on the node, as on a standby, deploy only installs the files, and restarted is false.
func (v view) deploy(p servicePlan, name string) (restarted bool, err error) {
	restart := func(config, environment string) (bool, error) {
		files := []systemd.File{p.configFile.WithText(config)}
		if v.installed.previous != "" || p.environment != v.installed.environmentFile {
			files = append(files, systemd.File{Path: v.path(EnvironmentFile), Text: environment, Mode: 0o600})
			if _, err := os.Stat(v.path(RuntimeDir)); err == nil {
				files = append(files, systemd.File{Path: v.path(EnvironmentUpdate), Text: environment, Mode: 0o600, Owner: p.account})
			}
		}
		if err := writeFiles(files...); err != nil {
			return false, err
		}
		return v.cli.RestartApp(p.config.DataDir, api.RestartApp{Node: name, Timeout: deployTimeout})
	}
	previous := p.configFile.WithText(cmp.Or(v.installed.previous, v.settings.text))
	previous.Path = v.path(servicePrevious)
	if err := writeFiles(systemd.File{Path: v.path(servicePreviousEnv), Text: v.installed.previousEnv, Mode: 0o600}, previous); err != nil {
		return false, err
	}
	restarted, failure := restart(p.configFile.Text, p.environment)
	if failure == nil {
		return restarted, v.finishDeploy()
	}
	if _, err := restart(previous.Text, v.installed.previousEnv); err != nil {
		return false, fmt.Errorf("%w\nRestoring the previous application failed too: %w\n"+
			"Check \"lsnode status\" on this host, then deploy again", failure, err)
	}
	return false, errors.Join(fmt.Errorf("%s\nRestored the previous application on this host. The database was not rolled back",
		retryAdvice.ReplaceAllString(failure.Error(), "")), v.finishDeploy(), v.removeWayBack())
}

// retryAdvice matches the "lsnode keeps retrying" part of a restart error. deploy removes that part, because
// it is no longer true once the previous application is restored.
var retryAdvice = regexp.MustCompile(`; lsnode keeps retrying.*`)

// writeFiles writes the files in order, and stops at the first error.
func writeFiles(files ...systemd.File) error {
	for _, f := range files {
		if err := f.Write(); err != nil {
			return err
		}
	}
	return nil
}

// finishDeploy marks a deploy as complete by removing the backups of the previous files.
func (h host) finishDeploy() error {
	for _, path := range []string{servicePrevious, servicePreviousEnv} {
		if err := h.remove(path); err != nil {
			return err
		}
	}
	return nil
}
