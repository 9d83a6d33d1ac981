package app

import (
	"errors"
	"io/fs"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestMissingReleaseIsAFaultButLeavesTheProcessAlone(t *testing.T) {
	dir := t.TempDir()
	f := newRestartFixture(t, func(c *config.Config) { c.ExecDir = dir })
	pid := f.Status().PID
	awaitFault := func(want error) {
		t.Helper()
		testenv.Eventually(t, "the fault and the rank follow the directory", func() bool {
			return errors.Is(f.checkRelease(), want) && f.candidate().fails() == (want != nil)
		})
		if s := f.Status(); s.State != api.ApplicationRunning || s.PID != pid || f.CheckSuccessor(t.Context()) != nil {
			t.Errorf("status = %+v, want the same running process on an eligible host", s)
		}
	}
	awaitFault(nil)
	testenv.Must(t, os.Remove(dir))
	awaitFault(fs.ErrNotExist)
	testenv.Must(t, os.WriteFile(dir, nil, 0o600))
	awaitFault(syscall.ENOTDIR)
	f.next.ExecDir = t.TempDir()
	testenv.Must(t, f.child.Halt(t.Context()))
	if r := f.restart(time.Minute, never); r.Error != "" || f.checkRelease() != nil {
		t.Errorf("after a deploy to another directory: %+v, %v", r, f.checkRelease())
	}
}

func TestHangingMountDelaysOnlyOneCheck(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		var calls atomic.Int32
		responds := make(chan struct{})
		r := releaseDir{stat: func(name string) (os.FileInfo, error) { calls.Add(1); <-responds; return os.Stat(name) }}
		began := time.Now()
		if err := errors.Join(r.check(dir), r.check(dir)); err != nil || time.Since(began) != dirPatience {
			t.Errorf("a slow mount: %v after %v", err, time.Since(began))
		}
		time.Sleep(dirTimeout)
		if err := r.check(dir); !errors.Is(err, errDirHangs) || !strings.Contains(err.Error(), dir) || calls.Load() != 1 {
			t.Errorf("a hanging mount: %v after %d calls", err, calls.Load())
		}
		close(responds)
		synctest.Wait()
		testenv.Must(t, r.check(dir))
	})
}

func TestSlowCheckReturnsThePreviousResultOfTheSameDirectory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var delay time.Duration
		r := releaseDir{stat: func(string) (os.FileInfo, error) { time.Sleep(delay); return nil, fs.ErrNotExist }}
		first := r.check("/srv/1")
		delay = time.Second
		if slow := r.check("/srv/1"); first == nil || !errors.Is(slow, fs.ErrNotExist) {
			t.Errorf("the missing directory: first %v, then %v", first, slow)
		}
		if err := r.check("/srv/2"); err != nil {
			t.Errorf("another directory has inherited the result: %v", err)
		}
		time.Sleep(delay)
	})
}
