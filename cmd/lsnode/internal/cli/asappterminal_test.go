//go:build linux && cgo

package cli

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// rootShell is an interactive shell on a terminal. Its host has an application that runs as nobody in dir, and a node that admits
// every command.
type rootShell struct {
	t             *testing.T
	dir           string
	keyboard, tty *os.File
	screen        output
	seen          int // how much of the screen expect has consumed
}

func newRootShell(t *testing.T) *rootShell {
	t.Helper()
	testenv.Extended(t, "is slow")
	if os.Geteuid() != 0 {
		testenv.Missing(t, testenv.Root, "only root can change the user")
	}
	testenv.Tool(t, "bash", "stty")
	s := &rootShell{t: t, dir: testenv.PublicDir(t)}
	s.install()
	s.keyboard, s.tty = openPTY(t)
	go func() { _, _ = io.Copy(&s.screen, s.keyboard) }() // ends when the terminal's last process exits
	shell := exec.Command("bash", "--norc", "--noediting", "-i")
	shell.Dir, shell.Stdin, shell.Stdout, shell.Stderr = s.dir, s.tty, s.tty, s.tty
	program, err := os.Executable()
	testenv.Must(t, err)
	shell.Env = []string{"PATH=" + os.Getenv("PATH"), "PS1=prompt> ", "HISTFILE=", "LSNODE=" + program, asProgram + "=1",
		installedIn + "=" + s.dir}
	shell.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	testenv.Must(t, shell.Start())
	t.Cleanup(func() { _ = shell.Process.Signal(syscall.SIGHUP); _ = shell.Wait() })
	s.expect("prompt> ")
	return s
}

func (s *rootShell) install() {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_ = json.NewEncoder(w).Encode(api.CommandStep{Kind: api.CommandRun, Silence: time.Hour, Grace: time.Minute})
		_ = http.NewResponseController(w).Flush()
		<-r.Context().Done()
	}))
	s.t.Cleanup(func() { node.CloseClientConnections(); node.Close() })
	s.write("lsnode.yml", "exec: serve\nexec-dir: "+s.dir+"\n")
	s.write("user.conf", "[Service]\nUser=nobody\nGroup=daemon\n")
	s.write(api.TokenFile, "token")
	testenv.Must(s.t, errors.Join(api.WriteEndpoint(s.dir, api.Endpoint{Address: node.Listener.Addr().String()}), os.Chmod(s.dir, 0o777)))
}

func (s *rootShell) write(name, text string) {
	s.t.Helper()
	path := writeFile(s.t, filepath.Join(s.dir, name), text)
	testenv.Must(s.t, os.Chmod(path, 0o644))
}

// run starts a bash script, in which "app" runs the application's script under --as-app with the given flags.
func (s *rootShell) run(script, application string) {
	s.t.Helper()
	s.write("script", `app() { "$LSNODE" on-primary --as-app "$@" -- bash application; }`+"\n"+script)
	s.write("application", `await() { until [ -e "$1" ]; do sleep 0.02; done; }`+"\n"+application)
	s.press("bash script\r")
}

func (s *rootShell) press(keys string) {
	s.t.Helper()
	_, err := s.keyboard.WriteString(keys)
	testenv.Must(s.t, err)
}

// expect waits for text, and returns the output between the previous text and this one.
func (s *rootShell) expect(text string) (before string) {
	s.t.Helper()
	testenv.Eventually(s.t, fmt.Sprintf("the screen shows %q", text), func() (found bool) {
		before, _, found = strings.Cut(s.screen.String()[s.seen:], text)
		return found
	}, func() any { return strconv.Quote(s.screen.String()) })
	s.seen += len(before) + len(text)
	return before
}

func (s *rootShell) isRaw() bool {
	modes, err := unix.IoctlGetTermios(int(s.tty.Fd()), unix.TCGETS)
	testenv.Must(s.t, err)
	return modes.Lflag&unix.ICANON == 0
}

func (s *rootShell) awaitRaw() {
	s.t.Helper()
	testenv.Eventually(s.t, "lsnode takes the keyboard", s.isRaw)
}

// redirections holds the ways to call a command that lead to different handling of the terminal.
var redirections = []string{"app", "app | cat", ": | app", "app </dev/null >/dev/null 2>&1"}

func TestAsAppCannotReachRootsTerminal(t *testing.T) {
	t.Parallel()
	s := newRootShell(t)
	const controlling = `cut -d' ' -f7 /proc/self/stat`
	for _, call := range append(redirections, "app --worker") {
		s.run(call+"; echo root $("+controlling+"); cat report", "echo app $("+controlling+") $(readlink /proc/$$/fd/*) end >report")
		s.expect("root ")
		own := s.expect("\r\n")
		if report := s.expect("end"); strings.HasPrefix(report, "app "+own+" ") || strings.Contains(report, s.tty.Name()+" ") {
			t.Errorf("%s: root's terminal is %s, %s, and the command has %s", call, own, s.tty.Name(), report)
		}
		s.expect("prompt> ")
	}
}

func TestAsAppPromptsForAPassword(t *testing.T) {
	t.Parallel()
	s := newRootShell(t)
	for _, call := range redirections {
		s.run("modes=$(stty -g); "+call+`; [ $modes = $(stty -g) ] && echo restored`,
			`exec <>/dev/tty >&0 2>&0; read -rp 'name: ' name; read -rsp 'password: ' word; echo "got $name ${#word}"`)
		s.expect("name: ")
		s.awaitRaw()
		s.press("bobx\x7f\r")
		s.expect("password: ")
		s.press("secret\r")
		if echoed := s.expect("got bob 6\r\nrestored"); echoed != "" {
			t.Errorf("%s: the password is echoed as %q", call, echoed)
		}
		s.expect("prompt> ")
	}
}

func TestAsAppKeepsPipes(t *testing.T) {
	t.Parallel()
	s := newRootShell(t)
	s.run(`printf 'a\r\n\3\4' | app | od -An -tx1`, `[ -p /dev/stdin -a -p /dev/stdout -a -t 2 ] && cat`)
	s.expect(" 61 0d 0a 03 04\r\nprompt> ")

	// Like a pager, the pipeline's other program reads the keyboard.
	s.run(`app | { read -r; read -rsn1 -p 'more? ' key </dev/tty; touch quit; echo "pager got $key"; }`, `echo line; await quit`)
	s.expect("more? ")
	s.press("q")
	s.expect("pager got q\r\nprompt> ")

	// This command polls, so only the unread line shows that it wants input.
	s.run(`app | cat`, `echo ready; until read -t 0; do sleep 0.02; done; echo "got $(cat)"`)
	s.expect("ready")
	s.press("line\r\x04")
	s.expect("got line\r\nprompt> ")
}

func TestAsAppKeepsFurtherDescriptors(t *testing.T) {
	t.Parallel()
	s := newRootShell(t)
	s.write("data", "text\n")
	for _, call := range redirections {
		s.run("exec 3<data 4<data; "+call+"; cat report", `[ -t 3 -o -t 4 ] || got=$(cat <&3; cat <&4); echo got $got. >report`)
		s.expect("got")
		if got, want := s.expect("."), " text text"; got != want {
			t.Errorf("%s: the command has read %q, want %q", call, got, want)
		}
		s.expect("prompt> ")
	}
}

func TestAsAppLeavesBackgroundJobsRunning(t *testing.T) {
	t.Parallel()
	s := newRootShell(t)
	for _, call := range redirections {
		s.run("rm -f proceed; : >report; chmod 666 report; "+call+"; echo status $?; touch proceed",
			`{ await proceed; echo finished >report; } >/dev/null 2>&1 &`)
		s.expect("status 0\r\nprompt> ")
		testenv.Eventually(t, "the background job of "+call+" finishes", func() bool {
			report, _ := os.ReadFile(filepath.Join(s.dir, "report"))
			return string(report) == "finished\n"
		})
	}
}

// An interactive shell has a process group of its own.
func TestAsAppForwardsASignalOnce(t *testing.T) {
	t.Parallel()
	s := newRootShell(t)
	s.write("job", `trap 'n=$((n+1))' TERM; echo "lsnode $(cut -d' ' -f4 /proc/$PPID/stat)."
		until [ "$n" ]; do sleep 0.02; done; sleep 0.1; exit $((40+n))`)
	for _, start := range []string{"exec bash job", "exec bash --norc -i job"} {
		s.run("app; echo status $?.", start)
		s.expect("lsnode ")
		lsnode, err := strconv.Atoi(s.expect("."))
		testenv.Must(t, err)
		testenv.Must(t, syscall.Kill(lsnode, syscall.SIGTERM))
		s.expect("status ")
		if status := s.expect("."); status != "41" {
			t.Errorf("%s: the status is %s, want 41 for one signal", start, status)
		}
		s.expect("prompt> ")
	}
}

func TestAsAppRelaysAllOutputAndTheSize(t *testing.T) {
	t.Parallel()
	s := newRootShell(t)
	s.run("app", `stty size; while [ "$(stty size)" != '20 60' ]; do sleep 0.02; done; seq 20000 >/dev/stdout`)
	s.expect("40 120\r\n")
	testenv.Must(t, unix.IoctlSetWinsize(int(s.tty.Fd()), unix.TIOCSWINSZ, &unix.Winsize{Row: 20, Col: 60}))
	if lines := strings.Count(s.expect("prompt> "), "\r\n"); lines != 20000 {
		t.Errorf("%d lines have arrived, want 20000", lines)
	}
}

func TestCtrlCEndsTheCallingScript(t *testing.T) {
	t.Parallel()
	s := newRootShell(t)
	for _, call := range append(redirections, "app --worker", "app --as-app=false") {
		s.run(call+"; echo continued", "{ echo ready >/dev/tty; } 2>/dev/null || echo ready; exec sleep 1000")
		s.expect("ready")
		s.press("\x03")
		if output := s.expect("prompt> "); strings.Contains(output, "continued") {
			t.Errorf("%s: the script has continued: %q", call, output)
		}
	}

	// A console handles Ctrl-C itself.
	s.run("app; echo status $?", `trap 'exit 130' INT; echo ready; await never`)
	s.expect("ready")
	s.press("\x03")
	s.expect("status 130")
	s.expect("prompt> ")

	// The script gets the signal in that case too, on which dash and make stop.
	s.run("trap 'signal=received' INT; app; echo status $? $signal.", `trap 'exit 1' INT; echo ready; await never`)
	s.expect("ready")
	s.press("\x03")
	s.expect("status ")
	if got, want := s.expect("."), "1 received"; got != want {
		t.Errorf("the script reports %q, want %q", got, want)
	}

	s.run("trap 'signal=quit' QUIT; app; echo status $? $signal.", `trap 'exit 1' QUIT; ulimit -c 0; echo ready; await never`)
	s.expect("ready")
	s.press("\x1c")
	s.expect("status ")
	if got, want := s.expect("."), "1 quit"; got != want {
		t.Errorf("after Ctrl-\\, the script reports %q, want %q", got, want)
	}
}

func TestAsAppFollowsJobControl(t *testing.T) {
	t.Parallel()
	s := newRootShell(t)
	s.run("app", `echo "pid $$."; await proceed; echo background; read -r line; echo "got $line"`)
	s.expect("pid ")
	stat := "/proc/" + s.expect(".") + "/stat"
	s.press("\x1a")
	s.expect("Stopped")
	s.expect("prompt> ")
	// The shell reports only the script, which is suspended before lsnode and the command.
	parent := func(stat string) string { return "/proc/" + statField(stat, 3) + "/stat" }
	testenv.Eventually(t, "lsnode and the command are suspended", func() bool {
		return statField(stat, 2) == "T" && statField(parent(parent(stat)), 2) == "T"
	})
	s.press("bg; touch proceed\r")
	s.expect("background")
	s.press("echo $((6*7)); fg\r")
	s.expect("42")
	s.awaitRaw()
	s.press("line\r")
	s.expect("got line")
}

// In a pipeline, sudo acts like this script: it grants its terminal only to a job that has been suspended.
func TestAsAppRequestsTheTerminalButForwardsASignalFirst(t *testing.T) {
	t.Parallel()
	s := newRootShell(t)
	const start = `set -m; "$LSNODE" on-primary --as-app -- bash application & wait $!; echo status $?; `
	suspended := fmt.Sprint("status ", 128+int(syscall.SIGTTOU))
	s.run(start+"fg", `read -rp 'name: ' name; echo "got $name"`)
	s.expect(suspended)
	s.awaitRaw()
	s.press("bob\r")
	s.expect("got bob")
	s.expect("prompt> ")

	s.run(start+"bg; wait $!; echo again $?; fg", `read -r name; echo "got $name"`)
	s.expect(fmt.Sprint("again ", 128+int(syscall.SIGTTOU)))
	s.awaitRaw()
	s.press("eve\r")
	s.expect("got eve")
	s.expect("prompt> ")

	s.run(start+"kill $!; bg; wait $!; echo status $?", "read -r")
	s.expect(suspended)
	s.expect(fmt.Sprint("status ", 128+int(syscall.SIGTERM)))
}

// statField returns a field of a process's stat file, counted from 0.
func statField(path string, index int) string {
	text, _ := os.ReadFile(path)
	if fields := strings.Fields(string(text)); index < len(fields) {
		return fields[index]
	}
	return ""
}
