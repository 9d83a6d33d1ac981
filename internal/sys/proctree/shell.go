package proctree

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/prometheus/procfs"
)

var shells = []string{"sh", "ash", "dash", "bash", "ksh", "ksh93", "mksh", "zsh", "yash", "csh", "tcsh", "fish"}

// relays lists the launchers that forward SIGTERM to their only child, and wait for it.
var relays = []string{"sudo", "su", "runuser"}

// impatientRelays lists the relays that kill their child two seconds after they get SIGTERM. They exit when the child does.
var impatientRelays = []string{"su", "runuser"}

// logWriters lists the programs that copy their input to a log, and exit when that input ends.
var logWriters = []string{"tee", "logger", "rotatelogs", "cronolog"}

// RunsShellCommand reports whether the program with the given name runs the argument of its option -c as a shell command.
func RunsShellCommand(name string) bool {
	return slices.Contains(shells, name) || name == "su" || name == "runuser"
}

func isShell(pid int) bool { return slices.Contains(shells, programName(pid)) }

func isRelay(pid int) bool { return slices.Contains(relays, programName(pid)) }

func isImpatient(pid int) bool { return slices.Contains(impatientRelays, programName(pid)) }

// isLogWriter also checks the process's input, because an application's own program may have such a name. The input of
// another user's process is hidden, and counts as a pipe.
func isLogWriter(pid int) bool {
	if !slices.Contains(logWriters, programName(pid)) {
		return false
	}
	input, err := os.Stat(fmt.Sprintf("/proc/%d/fd/0", pid))
	return err != nil || input.Mode()&(fs.ModeNamedPipe|fs.ModeSocket) != 0 // ksh connects a pipeline with sockets
}

// programName returns the name of a process's program, or "" if it has exited. It relies on the command line, because a
// script's process has the script's name, and the executable of another user's process is hidden.
func programName(pid int) string {
	p, err := procfs.NewProc(pid)
	if err != nil {
		return ""
	}
	args, err := p.CmdLine()
	if err != nil || len(args) == 0 {
		return ""
	}
	if len(args) > 1 && filepath.Base(args[0]) == "busybox" {
		args = args[1:]
	}
	return strings.TrimPrefix(filepath.Base(args[0]), "-") // the name of a login shell starts with a dash
}
