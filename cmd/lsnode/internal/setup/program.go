//go:build linux && cgo

package setup

import (
	"cmp"
	"context"
	"errors"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/internal/sys/lazyregexp"
	"github.com/lsnode/lsnode/internal/sys/systemd"
)

// servicePath is the PATH that systemd gives a service.
const servicePath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

// literalProgram matches a command whose first word, after any "exec", needs no shell to be understood.
var literalProgram = lazyregexp.New(`^\s*(?:exec\s+)?([\w./][\w./+@-]*)(?:\s|;|$)`)

// reportMissingPrograms warns of each command whose program the service would not find. That is no error, because a
// deploy may install the program later.
func (v view) reportMissingPrograms(ctx context.Context, p servicePlan) {
	account, err := v.effectiveAccount(p.account)
	if err != nil {
		return
	}
	for _, c := range []struct{ flag, command string }{{"--exec", p.config.Exec}, {"--exec-primary", p.config.ExecPrimary}} {
		if m := literalProgram.FindStringSubmatch(c.command); m != nil && v.lacksProgram(ctx, p, account, m[1]) {
			v.notef("warning: %s starts %s, which user %s cannot find or run; install it, or give its full path", c.flag, m[1], account.Name)
		}
	}
}

// lacksProgram reports whether the service certainly cannot run a program.
func (v view) lacksProgram(ctx context.Context, p servicePlan, account systemd.User, program string) bool {
	changesSearch := func(d systemd.Directive) bool {
		return slices.Contains([]string{"EnvironmentFile", "WorkingDirectory", "ExecSearchPath"}, d.Key) || strings.Contains(d.Value, "PATH=")
	}
	if !filepath.IsAbs(program) && slices.ContainsFunc(p.needs.DropIns, changesSearch) {
		return false
	}
	script := `command -v "$0"`
	if strings.Contains(program, "/") {
		script = `test -f "$0" && test -x "$0"`
	}
	own, _ := p.config.PrepareExec() // the plan has checked it
	cmd := account.Command(ctx, "sh", "-c", script, program)
	cmd.Dir = cmp.Or(p.config.ExecDir, "/")
	cmd.Env = []string{"PATH=" + cmp.Or(lastValue(slices.Concat(v.settings.variables, own), "PATH"), servicePath)}
	_, err := account.Output(cmd)
	return errors.As(err, new(*exec.ExitError))
}
