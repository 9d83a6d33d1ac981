//go:build linux && cgo

package setup

import (
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/lsnode/lsnode/internal/core/traits"
	"github.com/lsnode/lsnode/internal/sys/systemd"
	"github.com/lsnode/lsnode/node/api"
)

// serviceBeforeExec holds the configuration from before the host's first --exec, until setup sees the application work. Setup
// never restores it automatically: a slow migration looks like a failure, and only the operator can start the old service.
const serviceBeforeExec = ConfigFile + ".before-exec"

// saveWayBack writes serviceBeforeExec if the plan adds --exec, and removes it if the plan has none. It also removes a copy
// that would revert a later change of the databases, the archive or another unrelated setting.
func (v view) saveWayBack(ctx context.Context, p servicePlan) error {
	joinsWithExec := v.installed.fresh && !v.installed.member && len(p.config.Peers) > 0
	switch {
	case p.config.Exec == "", v.inherited, joinsWithExec:
		return v.removeWayBack()
	case v.settings.storedValue("exec") != "" && slices.ContainsFunc(slices.Concat(p.changed, p.stored), outdatesWayBack):
		return v.removeWayBack()
	case v.settings.storedValue("exec") != "" && pathExists(v.path(serviceBeforeExec)) && applicationWorks(ctx, v.dataDir()):
		return v.removeWayBack()
	case v.settings.storedValue("exec") != "":
		return nil
	}
	earlier := v.settings.text
	if v.installed.fresh && !v.installed.member { // The earlier file is the package's example, so keep the new databases and backups instead.
		values, err := v.cli.Parse(p.configFile.Text, v.settings.variables)
		if err != nil {
			return err
		}
		keys := slices.DeleteFunc(slices.Collect(maps.Keys(values)), func(key string) bool { return !traits.Has(key, traits.Serving) })
		if earlier, err = systemd.Edit(p.configFile.Text, removals(keys)); err != nil {
			return err
		}
	}
	return systemd.File{Path: v.path(serviceBeforeExec), Text: earlier, Mode: 0o600}.Write()
}

// applicationWorks reports whether the node in dataDir runs a healthy application.
func applicationWorks(ctx context.Context, dataDir string) bool {
	st, err := localStatus(ctx, dataDir)
	return err == nil && st.Application != nil && st.Application.State == api.ApplicationRunning && st.Application.Failures == 0
}

// outdatesWayBack reports whether one of a plan's changes is a setting that the way back must not revert.
func outdatesWayBack(change string) bool {
	inOtherFile := slices.Contains([]string{"environment", "sandbox", "token", "user"}, change)
	return !inOtherFile && !traits.Has(change, traits.Serving)
}

func (h host) removeWayBack() error { return h.remove(serviceBeforeExec) }

// withWayBack appends the commands that undo a first --exec to err, if that change has yet to succeed.
func (h host) withWayBack(err error, current settings) error {
	saved, statErr := os.Stat(h.path(serviceBeforeExec))
	if err == nil || statErr != nil {
		return err
	}
	restart := ""
	if current.storedValue("exec-primary") != "" { // if the job worker stays, the sandbox does too, and setup sees no reason to restart
		restart = " && systemctl restart lsnode"
	}
	return fmt.Errorf("%w\n\nCorrect the mistake and repeat the setup, or go back to the settings without --exec, saved at %s.\n"+
		"To go back, remove any lines that you added with \"systemctl edit lsnode\", and run:\n  cp %s %s && lsnode setup%s\n"+
		"Then enable and start the application's own service",
		err, describeTime(saved.ModTime(), time.Now()), serviceBeforeExec, ConfigFile, restart)
}
