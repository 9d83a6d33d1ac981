//go:build linux && cgo

package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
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

var errDeployInterrupted = errors.New("interrupted; the node continues the deploy, but does not restore the previous release if it fails; " +
	`when "lsnode status" no longer shows "restarting", repeat this command, or deploy the previous release`)

var (
	errRestoring = errors.New("another setup is restoring the previous release; wait for that to finish, and deploy again; " +
		`if that release hangs too, "lsnode status" shows its process; nothing was changed`)
	errOutdated = errors.New("another deploy has ended while this setup waited, and has changed the release; " +
		"repeat this command if it still applies; nothing was changed")
)

// standbyAdvice ends the summary on a host that has not run the application's command, and so has no evidence that it
// works. It is empty for a host that never becomes primary.
func (h host) standbyAdvice(cfg node.Config, name string) string {
	if cfg.NoPromote || cfg.Nonvoter || cfg.Ephemeral {
		return ""
	}
	return fmt.Sprintf(`; to test the application on this standby, run "lsnode drill --switchover%s"`, asFlags("to", h.cli.Printable(name)))
}

// findDeployTarget returns the local node's status if a restart of its application is enough to apply the plan, and the node responds
// and knows a primary. Otherwise it returns nil. It waits for an election, which the setup of another host may have caused.
//
// It refuses a plan that would interrupt another deploy, whether by restarting the application or the node. It waits briefly for
// that deploy, but then refuses a plan whose previous release is outdated, because the way back would restore the wrong one.
func (v view) findDeployTarget(ctx context.Context, p servicePlan) (_ *api.Status, refusal error) {
	isDeploy, restartsNode := v.isDeploy(p), v.needsRestart(p.files())
	client, err := api.LocalClient(v.dataDir())
	if err != nil || !(isDeploy || restartsNode) {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, targetTimeout)
	defer cancel()
	for {
		st, err := client.Status(ctx)
		switch process := cmp.Or(st.Application, st.JobWorker); {
		case err != nil:
			return nil, refusal
		case process != nil && process.State == api.ApplicationRestarting:
			refusal = v.refuseSecondDeploy(st)
		case refusal != nil && v.releasesChanged():
			return nil, errOutdated
		case process == nil, !isDeploy:
			return nil, nil
		case st.Primary != "":
			return &st, nil
		default:
			refusal = nil
		}
		backoff.Sleep(ctx, servicePollInterval) // once ctx is done, the next request fails
	}
}

// refuseSecondDeploy returns the error for a setup that finds a deploy in progress. It advises no kill while that deploy
// restores the previous release, which is the next step after such a kill.
func (v view) refuseSecondDeploy(st api.Status) error {
	if now, err := Open(v.root, v.cli); err == nil && now.installed.restoresRelease() {
		return errRestoring
	}
	return fmt.Errorf("%w; nothing was changed", app.RestartRefusal(st.Application, st.JobWorker))
}

// releasesChanged reports whether another setup has changed the installed or the previous release since this one read them.
func (v view) releasesChanged() bool {
	now, err := Open(v.root, v.cli)
	return err != nil || now.installed.release() != v.installed.release() || now.installed.previousRelease() != v.installed.previousRelease()
}

// release is the text of the two files that determine the application.
type release struct{ config, environment string }

func (p servicePlan) release() release { return release{p.configFile.Text, p.environment} }

func (in installation) release() release { return release{in.settings.text, in.environmentFile} }

// previousRelease returns the release before an unfinished deploy, or else the installed one.
func (in installation) previousRelease() release {
	return release{cmp.Or(in.previous, in.settings.text), in.previousEnv}
}

// restoresRelease reports whether an unfinished deploy has returned to its previous release.
func (in installation) restoresRelease() bool {
	return in.previous != "" && in.release() == in.previousRelease()
}

// deploy applies a plan that changes only the application's settings and variables, and restores the previous ones if the
// application does not become healthy. If no application runs on the node, as on a standby, restarted is false.
func (v view) deploy(ctx context.Context, p servicePlan) (restarted bool, err error) {
	d := deployment{view: v, planned: p, node: p.deployTo.Node,
		previous: release{cmp.Or(v.installed.previous, v.settings.text), v.installed.previousEnv}}
	switch restarted, err = d.restartApplication(p.release()); {
	case err != nil && ctx.Err() != nil: // the node continues with the new release, so its files must stay
		return false, errDeployInterrupted
	case err != nil:
		return false, d.goBack(ctx, err)
	}
	return restarted, v.finishDeploy()
}

// restartApplication installs a release, and restarts the application on the local node. Backups of the previous release stay
// on disk until [host.finishDeploy]. After an interruption, they tell the next setup to deploy although the files look up to date.
func (d *deployment) restartApplication(r release) (restarted bool, err error) {
	if err := d.writeRelease(r); err != nil {
		return false, err
	}
	startedWithNode := d.planned.deployTo == nil // the node then knows nothing of the deploy
	followsFailure := startedWithNode || d.installed.restoresRelease()
	req := api.RestartApp{Node: d.node, Timeout: deployTimeout, AfterFailure: followsFailure && r == d.previous}
	return d.cli.RestartApp(d.planned.config.DataDir, req)
}

// writeRelease writes a release's files, and the backups of the previous one.
func (d *deployment) writeRelease(r release) error {
	p := d.planned
	backup := p.configFile.WithText(d.previous.config)
	backup.Path = d.path(servicePrevious)
	files := []systemd.File{{Path: d.path(servicePreviousEnv), Text: d.previous.environment, Mode: 0o600}, backup, p.configFile.WithText(r.config)}
	if d.installed.previous != "" || p.environment != d.installed.environmentFile {
		files = append(files, systemd.File{Path: d.path(EnvironmentFile), Text: r.environment, Mode: 0o600})
		if pathExists(d.path(RuntimeDir)) {
			files = append(files, systemd.File{Path: d.path(EnvironmentUpdate), Text: r.environment, Mode: 0o600, Owner: p.account})
		}
	}
	for _, f := range files {
		if err := f.Write(); err != nil {
			return err
		}
	}
	return nil
}

// restartNode installs a release's configuration on a node that exits too soon to restart its application.
func (d *deployment) restartNode(ctx context.Context, r release) error {
	if _, err := d.install(ctx, []systemd.File{d.installedConfig().WithText(r.config)}); err != nil {
		return err
	}
	restored, err := Open(d.root, d.cli)
	if err != nil {
		return err
	}
	return restored.Await(ctx, false)
}

// finishDeploy marks a deploy as complete by removing the backups of the previous files.
func (h host) finishDeploy() error {
	if err := h.remove(servicePrevious); err != nil {
		return err
	}
	return h.remove(servicePreviousEnv)
}
