package cli

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/lsnode/lsnode/archive/archivetest"
	"github.com/lsnode/lsnode/archive/store/dir"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// A restore that receives SIGHUP leaves no temporary files. Under nohup it runs to completion.
func TestRestoreHangsUp(t *testing.T) {
	testenv.Extended(t, "is slow")
	t.Parallel()
	top := t.TempDir()
	st, err := dir.New(top, nil)
	if err != nil {
		t.Fatal(err)
	}
	archivetest.New(t, st, "app", archivetest.Options{PageSize: 4096, Pages: 2000}, "epoch 1\nsnapshot 1")
	for _, nohup := range []bool{false, true} {
		out := t.TempDir()
		path := filepath.Join(out, "out.db")
		args := []string{os.Args[0], "restore", "file://" + top + "/app", "-o", path, "--force"}
		if nohup {
			args = append([]string{"nohup"}, args...)
		}
		cmd := hangUpDuringRestore(t, out, args)
		left, err := filepath.Glob(filepath.Join(out, ".lsnode-restore-*"))
		if err != nil || len(left) > 0 {
			t.Errorf("nohup %v: it has left %v, %v", nohup, left, err)
		}
		if _, err := os.Stat(path); nohup && (err != nil || !cmd.ProcessState.Success()) {
			t.Errorf("under nohup: %s, %v", cmd.ProcessState, err)
		}
	}
}

// hangUpDuringRestore runs a restore into directory out, sends it SIGHUP while its temporary file exists,
// and waits for it to exit.
func hangUpDuringRestore(t *testing.T, out string, args []string) *exec.Cmd {
	t.Helper()
	for range 100 { // Retry, because a restore may finish before the signal can be sent.
		cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
		cmd.Env = append(os.Environ(), asProgram+"=1")
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		ended := make(chan error, 1)
		go func() { ended <- cmd.Wait() }()
		for running := true; running; {
			select {
			case <-ended:
				running = false
				continue
			default:
			}
			if left, _ := filepath.Glob(filepath.Join(out, ".lsnode-restore-*")); len(left) == 0 {
				continue
			}
			_ = cmd.Process.Signal(syscall.SIGSTOP)
			left, _ := filepath.Glob(filepath.Join(out, ".lsnode-restore-*"))
			err := errors.Join(cmd.Process.Signal(syscall.SIGHUP), cmd.Process.Signal(syscall.SIGCONT))
			<-ended
			if len(left) > 0 && err == nil {
				return cmd
			}
			running = false
		}
	}
	t.Fatal("no restore was seen under way")
	return nil
}
