//go:build linux && cgo

package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/lsnode/lsnode/node/internal/host/systemd"
)

// servicePath is the PATH that systemd gives a service.
const servicePath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

// terminalVariables are the caller's variables that a command keeps under --as-app.
var terminalVariables = []string{"TERM", "COLORTERM", "LANG"}

// application describes how the installed service runs its application.
type application struct {
	user systemd.User
	dir  string
	env  []string // later entries override earlier ones
}

// installedApplication reads the application's user, directory and variables from the installed service's files. It does not
// ask the node, which runs as the application's user and so must not choose what root does.
func (a *app) installedApplication() (application, error) {
	if os.Geteuid() != 0 {
		return application{}, usagef("--as-app requires root; run the command with sudo, or as the application's user without --as-app")
	}
	setting := func(key string) string { return cmp.Or(a.installedSetting(key)...) }
	if setting("exec") == "" && setting("exec-primary") == "" {
		return application{}, usagef("--as-app: lsnode's systemd service runs no application on this host, because %s has neither "+
			"exec nor exec-primary; run lsnode setup first, or omit the flag and choose the user with runuser", a.installed.config)
	}
	user, err := systemd.ReadDropIns(a.installed.dropIns).Account()
	if err != nil {
		return application{}, fmt.Errorf("find the application's user: %w", err)
	}
	env := []string{"PATH=" + servicePath, "HOME=" + user.Home(), "USER=" + user.Name, "LOGNAME=" + user.Name}
	for _, name := range terminalVariables {
		if value, ok := lookupEnv(a.settings.environ, name); ok {
			env = append(env, name+"="+value)
		}
	}
	found := application{user: user, dir: cmp.Or(setting("exec-dir"), "/"), env: slices.Concat(env, a.installedEnvironment())}
	if path := setting("exec-env-file"); path != "" {
		own, err := readDotenvAs(a.ctx, user, path)
		if err != nil {
			return application{}, fmt.Errorf("read --exec-env-file %s as user %s: %w", path, user.Name, err)
		}
		found.env = append(found.env, own...)
	}
	return found, nil
}

// readDotenvAs reads a .env file with a user's permissions. That user may be able to replace the file with a link to one of
// root's.
func readDotenvAs(ctx context.Context, user systemd.User, path string) ([]string, error) {
	text, err := user.Output(user.Command(ctx, "head", "-c", strconv.Itoa(maxConfigFile), "--", path))
	if failure, ok := errors.AsType[*exec.ExitError](err); ok {
		return nil, errors.New(strings.TrimSpace(string(failure.Stderr)))
	} else if err != nil {
		return nil, err
	}
	return systemd.ParseDotenv(text)
}

// command returns a command that runs argv like the application. The shell looks the program up in the application's PATH.
func (p application) command(argv []string, attributes syscall.SysProcAttr) *exec.Cmd {
	cmd := p.user.Command(context.Background(), "/bin/sh", slices.Concat([]string{"-c", `cd -- "$1" && shift && exec "$@"`, "lsnode", p.dir}, argv)...)
	if cmd.SysProcAttr != nil {
		attributes.Credential = cmd.SysProcAttr.Credential
	}
	cmd.Env, cmd.SysProcAttr = p.env, &attributes
	return cmd
}
