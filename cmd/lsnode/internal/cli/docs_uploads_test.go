package cli

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

// The wrapper of docs/uploads.md passes on its application's arguments, input and exit status. It survives the signals
// that lsnode sends to the group, repeats none, and turns to Syncthing only after a stop. TestServersUploads in
// tools/release tests the wait itself.
func TestPagesUploadsWrapperIsTransparent(t *testing.T) {
	t.Parallel()
	const application = `trap 'echo signal' TERM INT HUP USR1 USR2; echo "$0"; read status || read status || read status; exit $status`
	stops := map[syscall.Signal]bool{
		0: false, syscall.SIGTERM: true, syscall.SIGINT: true, syscall.SIGHUP: false, syscall.SIGUSR1: false, syscall.SIGUSR2: false,
	}
	for sig, stop := range stops {
		t.Run(fmt.Sprint(sig), func(t *testing.T) {
			if signal.Ignored(sig) {
				t.Skip("a shell cannot trap a signal that it inherits as ignored")
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			wrapper := filepath.Join(root, "docs", "examples", "syncthing", "sync-uploads")
			cmd := exec.CommandContext(ctx, "/bin/sh", wrapper, "run", "/bin/sh", "-c", application, "a  *")
			var warnings strings.Builder
			cmd.Env = []string{"PATH=" + t.TempDir()} // without busybox, the wait fails before it sends a request
			cmd.Stderr, cmd.SysProcAttr = &warnings, &syscall.SysProcAttr{Setpgid: true}
			cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
			stdin, err := cmd.StdinPipe()
			testenv.Must(t, err)
			stdout, err := cmd.StdoutPipe()
			testenv.Must(t, err)
			testenv.Must(t, cmd.Start())
			output := bufio.NewReader(stdout)
			if line, err := output.ReadString('\n'); line != "a  *\n" {
				t.Errorf("the application's argument is %q (%v)", line, err)
			}

			// Only the wrapper gets the signal, so any signal that reaches the application would be its second.
			testenv.Must(t, syscall.Kill(cmd.Process.Pid, sig))
			time.Sleep(20 * time.Millisecond) // gives a faulty wrapper the time to forward it
			_, err = io.WriteString(stdin, "7\n")
			testenv.Must(t, err)
			if rest, _ := io.ReadAll(output); len(rest) > 0 {
				t.Errorf("the wrapper has forwarded the signal: %q", rest)
			}
			if err := cmd.Wait(); cmd.ProcessState.ExitCode() != 7 {
				t.Errorf("the wrapper ends with %v, want the application's status 7", err)
			}
			if waited := strings.Contains(warnings.String(), "busybox"); waited != stop {
				t.Errorf("the wrapper prints %q; want an attempt to wait: %t", &warnings, stop)
			}
		})
	}
}
