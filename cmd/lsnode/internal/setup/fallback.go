//go:build linux && cgo

package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/internal/core/traits"
	"github.com/lsnode/lsnode/internal/optional/app"
	"github.com/lsnode/lsnode/internal/sys/systemd"
	"github.com/lsnode/lsnode/node/api"
)

// serviceEnvBeforeRelease holds the variables for the way back from a failed release, until a wait succeeds.
const serviceEnvBeforeRelease = EnvironmentFile + ".before-release"

// fallback is the previous release, for a setup that starts a new one by restarting the node. [view.deploy] handles the
// other deploys. A fallback lasts only for that run of setup, so it cannot be outdated.
type fallback struct {
	previous settings
	user     string   // the service's previous user
	keys     []string // the application's settings that have changed
	others   []string // the remaining changes, as in [servicePlan]
	// restorable is false if the application has been removed, which only another restart of the node can undo.
	restorable bool
	check      app.ReleaseCheck
	// primaryResponded means that check compares with the default page on a primary. Unlike --exec-health, that page need not
	// work on followers.
	primaryResponded bool
}

// newFallback returns the fallback for a plan that is about to be applied. It returns nil unless the caller waits for a
// restarted node with another release. The first --exec has its own way back; see serviceBeforeExec.
func (v view) newFallback(ctx context.Context, p servicePlan) (*fallback, error) {
	if !v.request.Await || v.request.Check || p.deployTo != nil || v.installed.fresh || v.inherited {
		return nil, nil
	}
	previous, err := v.cli.parseSettings(cmp.Or(v.installed.previous, v.installed.settings.text), v.installed.previousEnv)
	if err != nil {
		return nil, err
	}
	next, err := v.cli.parseSettings(p.configFile.Text, p.environment)
	if err != nil {
		return nil, err
	}
	commands := previous.storedCommands()
	f := &fallback{previous: previous, user: v.installed.user, restorable: commands.CanRestartApp(p.config)}
	f.keys = slices.DeleteFunc(traits.With(traits.Application), func(key string) bool {
		return previous.storedValue(key) == next.storedValue(key)
	})
	firstExec := commands.Exec == "" && p.config.Exec != ""
	if len(f.keys) == 0 || firstExec || !commands.HasApplication() {
		return nil, nil
	}
	f.others = slices.DeleteFunc(slices.Concat(p.changed, p.stored), func(key string) bool { return traits.Has(key, traits.Application) })
	if v.installed.previousEnv != v.installed.environmentFile && !slices.Contains(f.others, "environment") {
		f.others = append(f.others, "environment") // by the unfinished deploy
	}
	f.check = app.NewReleaseCheck(ctx, p.config)
	f.primaryResponded = p.config.ExecHealth == "" && isPrimary(ctx, p.config.DataDir)
	return f, nil
}

// obstacles returns the changes with which the previous release may not work, or may open the wrong database.
func (f *fallback) obstacles() []string {
	return slices.DeleteFunc(slices.Clone(f.others), func(change string) bool {
		return !slices.Contains([]string{"proxy", "user", "environment"}, change) && !traits.Has(change, traits.Databases)
	})
}

// errPageNeedsPrimary means that a server error is no evidence against the new release, which therefore stays.
var errPageNeedsPrimary = errors.New("the release is not verified: its home page gets a server error, which may only mean that the page " +
	"writes, because this host has become a follower; check the site before you deploy to other hosts, and set --exec-health to a page that works on followers")

// fallBack is called after a failed wait, and returns that wait's error with what it has done, or [errPageNeedsPrimary]. It
// restores the previous release only on evidence against the new one. A timeout is none, because a slow migration looks the same.
func (s *Service) fallBack(ctx context.Context, f *fallback, failure error) error {
	exiting, _ := errors.AsType[exitingError](failure)
	serverError := errors.Is(failure, app.ErrServerError)
	broken := errors.Is(failure, errApplicationFailing) || exiting.withApplication || serverError
	roleMayExplain := serverError && f.primaryResponded && !isPrimary(ctx, s.dataDir())
	obstacles := f.obstacles()
	canRestore := f.restorable && len(obstacles) == 0 && !pathExists(s.path(serviceBeforeExec))
	switch {
	case roleMayExplain && !canRestore:
		return errPageNeedsPrimary
	case pathExists(s.path(serviceBeforeExec)): // no release has worked yet, and the error has the way back
		return failure
	case !broken, !f.restorable:
		return s.withReleaseWayBack(failure, f, "The new release stays")
	case len(obstacles) > 0:
		return s.withReleaseWayBack(failure, f, "The new release stays, because this setup has also changed "+strings.Join(obstacles, ", "))
	}
	stayed := ""
	if len(f.others) > 0 {
		stayed = " These changes have stayed: " + strings.Join(f.others, ", ") + "."
	}
	restart := s.restartApplicationWith
	if exiting.withApplication {
		restart = s.restartNodeWith
	}
	text, err := f.restoredText(s.installed.settings.text)
	if err == nil {
		err = restart(ctx, text)
	}
	if err != nil {
		return fmt.Errorf("%w\nRestoring the previous application failed too: %w\n"+
			"Check \"lsnode status\" on this host, then deploy again.%s", failure, err, stayed)
	}
	restored := fmt.Sprintf("Restored the previous %s on this host.%s The database was not rolled back", strings.Join(f.keys, ", "), stayed)
	switch previousFails := f.check.Poll(ctx) != nil; {
	case previousFails && roleMayExplain: // in the same role, both releases respond alike
		return cmp.Or(s.restartApplicationWith(ctx, s.installed.settings.text), errPageNeedsPrimary)
	case previousFails:
		restored += "\nThe previous release now responds with a server error too. The cause may be another setting. " +
			"If the release is not at fault, repeat the setup"
	}
	return fmt.Errorf("%w\n%s", failure, restored)
}

// isPrimary reports whether the node in dataDir responds, and is the primary.
func isPrimary(ctx context.Context, dataDir string) bool {
	st, err := localStatus(ctx, dataDir)
	return err == nil && st.Role == api.RolePrimary
}

// restartApplicationWith installs a configuration file that differs only in the application's settings, and restarts only the
// application.
func (s *Service) restartApplicationWith(ctx context.Context, text string) error {
	st, err := localStatus(ctx, s.dataDir())
	if err != nil {
		return err
	}
	// The copy makes the next setup complete an interrupted restart.
	config := s.installedConfig().WithText(text)
	unfinished := config
	unfinished.Path = s.path(servicePrevious)
	if err := errors.Join(s.finishDeploy(), writeFiles(unfinished, config)); err != nil {
		return err
	}
	if _, err := s.cli.RestartApp(s.dataDir(), api.RestartApp{Node: st.Node, Timeout: deployTimeout}); err != nil {
		return err
	}
	return s.finishDeploy()
}

// restartNodeWith is like [Service.restartApplicationWith], for a node that exits too soon to restart its application.
func (s *Service) restartNodeWith(ctx context.Context, text string) error {
	if _, err := s.install(ctx, []systemd.File{s.installedConfig().WithText(text)}); err != nil {
		return err
	}
	cfg, _, err := s.cli.Check(s.path(ConfigFile), s.installed.settings.variables)
	if err != nil {
		return err
	}
	return s.await(ctx, cfg, false, new(app.ReleaseCheck))
}

// restoredText returns a configuration file with the application's previous settings. It copies their text, because a
// value can refer to a secret variable.
func (f *fallback) restoredText(current string) (string, error) {
	unrelated := slices.DeleteFunc(slices.Collect(maps.Keys(f.previous.file)), func(key string) bool { return slices.Contains(f.keys, key) })
	release, err := systemd.Edit(f.previous.text, removals(unrelated))
	if err != nil {
		return "", err
	}
	added := slices.DeleteFunc(slices.Clone(f.keys), func(key string) bool { return len(f.previous.file[key]) > 0 })
	if current, err = systemd.Edit(current, removals(added)); err != nil {
		return "", err
	}
	return systemd.Merge(current, release)
}

// withReleaseWayBack appends the reason and the command that returns to the previous release to failure. The command
// omits --db, because the file at a previous path may be outdated.
func (s *Service) withReleaseWayBack(failure error, f *fallback, reason string) error {
	command := "lsnode setup"
	for _, key := range f.keys {
		command += asFlags(key, f.previous.storedValue(key))
	}
	var notes []string
	for _, change := range f.obstacles() {
		values := f.previous.stored(change)
		switch {
		case change == "user":
			command += asFlags("user", f.user)
		case change == "environment":
			if err := (systemd.File{Path: s.path(serviceEnvBeforeRelease), Text: f.previous.environment, Mode: 0o600}).Write(); err != nil {
				return errors.Join(failure, err)
			}
			command = fmt.Sprintf("cp %s %s && systemctl restart lsnode && %s", serviceEnvBeforeRelease, EnvironmentFile, command)
		case len(values) == 0:
			notes = append(notes, fmt.Sprintf("\nThat keeps --%s, which the previous release did not have", change))
		case change == "proxy":
			command += asFlags("proxy", values...)
		default:
			notes = append(notes, fmt.Sprintf("\nThat keeps the new --%s. If you have moved a database, "+
				"the previous release may need it where it was:%s", change, asFlags(change, values...)))
		}
	}
	return fmt.Errorf("%w\n\n%s. To go back to the previous release, run:\n  %s --await%s", failure, reason, command, strings.Join(notes, ""))
}
