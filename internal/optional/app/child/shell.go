package child

import (
	"os"
	"os/exec"

	"github.com/lsnode/lsnode/internal/core/tokenenv"
	"github.com/lsnode/lsnode/internal/sys/systemd"
)

// gateScript is a shell wrapper that holds back the application's command until the node writes a line to
// descriptor 3. The node first tells its guard process about the new process group, so that the guard can kill
// the application if the node dies. If the node dies before that, the script exits without running the command.
const gateScript = `read -r _ <&3 && exec 3<&- && exec /bin/sh -c "$1"`

// shellFor returns the shell that runs a program behind gateScript. If "lsnode setup" has lifted the service's sandbox, the
// program also gets the umask, signal handling and directory variables of a plain service.
func shellFor(program Program) *exec.Cmd {
	cmd := exec.Command("/bin/sh")
	cmd.Dir = program.Dir
	script, env := gateScript, cmd.Environ()
	if systemd.IsPlain(os.Environ()) {
		script = systemd.ReadDropIns(systemd.DropInDir).PlainPrelude() + script
		env = systemd.PlainEnvironment(env)
	}
	cmd.Args = append(cmd.Args, "-c", script, "sh", program.Command)
	cmd.Env = tokenenv.ForChild(env, program.Env, program.dataDir)
	return cmd
}
