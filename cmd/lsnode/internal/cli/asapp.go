//go:build linux && cgo

package cli

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/lsnode/lsnode/cmd/lsnode/internal/pty"
	"github.com/lsnode/lsnode/internal/sys/systemd"
	"github.com/lsnode/lsnode/internal/sys/textfile"
)

// servicePath is the PATH that systemd gives a service.
const servicePath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

// terminalVariables are the caller's variables that a command keeps under --as-app.
var terminalVariables = []string{"TERM", "COLORTERM", "LANG"}

// application describes how the installed service runs its application.
type application struct {
	user  systemd.User
	dir   string
	umask fs.FileMode
	env   []string // later entries override earlier ones
	// skipped lists the directives whose variables are missing from env.
	skipped []systemd.Directive
}

// installedApplication reads the application's user, directory, umask and variables from the installed service's files. It does not
// ask the node, which runs as the application's user and so must not choose what root does.
func (a *app) installedApplication() (application, error) {
	if os.Geteuid() != 0 {
		return application{}, usagef("--as-app requires root; run the command with sudo, or as the application's user without --as-app")
	}
	dropIns := systemd.ReadDropIns(a.installed.dropIns)
	variables, skipped, err := dropIns.Variables(a.installedEnvironment())
	if err != nil {
		return application{}, fmt.Errorf("find the application's variables: %w", err)
	}
	setting := func(key string) string { return cmp.Or(a.settingWith(variables, key)...) }
	if setting("exec") == "" && setting("exec-primary") == "" {
		return application{}, usagef("--as-app: lsnode's systemd service runs no application on this host, because %s has neither "+
			"exec nor exec-primary; run lsnode setup first, or omit the flag and choose the user with runuser", a.installed.config)
	}
	user, err := dropIns.Account()
	if err != nil {
		return application{}, fmt.Errorf("find the application's user: %w", err)
	}
	env := []string{"PATH=" + servicePath, "HOME=" + user.Home(), "USER=" + user.Name, "LOGNAME=" + user.Name}
	for _, name := range terminalVariables {
		if value, ok := lookupEnv(a.settings.environ, name); ok {
			env = append(env, name+"="+value)
		}
	}
	found := application{user: user, dir: cmp.Or(setting("exec-dir"), "/"), umask: dropIns.Umask(),
		env: slices.Concat(env, variables), skipped: skipped}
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
	data, err := user.Output(user.Command(ctx, "head", "-c", strconv.Itoa(maxConfigFile+1), "--", path))
	if failure, ok := errors.AsType[*exec.ExitError](err); ok {
		return nil, errors.New(strings.TrimSpace(string(failure.Stderr)))
	} else if err != nil {
		return nil, err
	}
	text, err := textfile.ReadAll(bytes.NewReader(data), "the file", maxConfigFile)
	if err != nil {
		return nil, err
	}
	return systemd.ParseDotenv(text)
}

// command returns a command that runs argv like the application. The shell looks the program up in the application's PATH.
func (p application) command(argv []string, attributes syscall.SysProcAttr) *exec.Cmd {
	script := fmt.Sprintf(`umask %03o && cd -- "$1" && shift && exec "$@"`, p.umask)
	cmd := p.user.Command(context.Background(), "/bin/sh", slices.Concat([]string{"-c", script, "lsnode", p.dir}, argv)...)
	if cmd.SysProcAttr != nil {
		attributes.Credential = cmd.SysProcAttr.Credential
	}
	cmd.Env, cmd.SysProcAttr = p.env, &attributes
	return cmd
}

// commandAsApp returns the user's command for --as-app. If lsnode has a terminal, the command gets its own.
func (r *onPrimaryRun) commandAsApp(attributes syscall.SysProcAttr) (*exec.Cmd, error) {
	application, err := r.app.installedApplication() // a deploy may have changed it since a worker's last start
	if err != nil {
		return nil, err
	}
	for _, d := range application.skipped { // the value may be a secret
		r.app.messagef("lsnode: warning: the command lacks a variable, because %s= in %s has a specifier that lsnode cannot expand; "+
			"write out its value, or write %%%% for a percent sign\n", d.Key, printable(d.File))
	}
	if r.terminal == nil {
		r.terminal, err = pty.Open(pty.Config{Stdin: r.app.in, Stdout: r.app.out, Stderr: r.stderr, UID: application.user.UID(),
			Supervised: r.Worker})
	}
	return application.command(r.Command, attributes), err
}
