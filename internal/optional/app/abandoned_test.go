package app

import (
	"context"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/optional/app/child"
	"github.com/lsnode/lsnode/internal/optional/app/rollout"
	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// A restart that waits for a hanging release excludes another one only while its caller is connected.
func TestRestartReplacesAbandonedRestart(t *testing.T) {
	f := newRestartFixture(t)
	f.status.Store(http.StatusServiceUnavailable)
	caller, disconnect := context.WithCancel(t.Context())
	defer disconnect()
	first := make(chan rollout.Result, 1)
	go func() {
		stop := f.abandonment.watch(caller)
		result := f.restart(time.Hour, never)
		stop()
		first <- result
	}()
	testenv.Eventually(t, "the first restart waits", func() bool { return strings.Contains(f.Status().Error, "status 503") })
	if result := f.restart(time.Minute, never); result.Error != errRestarting.Error() {
		t.Fatalf("beside a connected caller's restart: %+v", result)
	}

	disconnect()
	testenv.Eventually(t, "the check passes", func() bool {
		_, err := f.CheckRestart()
		return err == nil
	})
	if !f.restarting.Load() {
		t.Fatal("the disconnection alone has ended the restart")
	}
	// A repetition waits, because the application may be migrating.
	if result := f.restart(20*restartPollInterval, never); result.Error != errRestarting.Error() || !f.restarting.Load() {
		t.Fatalf("a restart with the same settings has replaced the abandoned one: %+v", result)
	}
	f.next.Exec += "0"
	second := make(chan rollout.Result, 1)
	go func() { second <- f.restart(time.Minute, never) }()
	if result := <-first; !strings.Contains(result.Error, errReplaced.Error()) {
		t.Errorf("the abandoned restart: %+v", result)
	}
	f.status.Store(http.StatusOK)
	if result := <-second; result.Error != "" || f.abandonment.abandoned() {
		t.Errorf("the second restart: %+v, abandoned %t", result, f.abandonment.abandoned())
	}
	if n := f.abandonment.successors.Load(); n != 0 {
		t.Errorf("%d restarts still count as waiting, so the next disconnection would end a deploy", n)
	}
}

func TestReleasesAreComparedByTheirEffect(t *testing.T) {
	cfg := config.Config{ExecDir: filepath.Join(t.TempDir(), "current")}
	link, target := cfg.ExecDir, t.TempDir()
	testenv.Must(t, os.Symlink(target, link))
	first := releaseOf(cfg, child.Program{})
	isSame := func(env ...string) bool { return releaseOf(cfg, child.Program{Env: env}).repeats(first) }
	if !isSame("PATH=" + os.Getenv("PATH")) {
		t.Error("an inherited variable counts as a change")
	}
	if isSame("PATH=/other") {
		t.Error("a new value counts as no change")
	}
	for dir, want := range map[string]bool{link + "/": true, target: true, t.TempDir(): false} {
		if cfg.ExecDir = dir; isSame() != want {
			t.Errorf("%s counts as the same release: %t", dir, !want)
		}
	}
	cfg.ExecDir = link
	testenv.Must(t, errors.Join(os.Remove(cfg.ExecDir), os.Symlink(t.TempDir(), cfg.ExecDir)))
	if !isSame() {
		t.Error("a switched link counts as a change, and would kill a migration")
	}
}

func TestRestartWithAConnectedCallerIsNotReplaced(t *testing.T) {
	var b abandonment
	b.watch(t.Context())()
	b.successors.Add(1) // it still waits for an earlier restart
	if b.callers.Load() != 0 || b.replaced() {
		t.Errorf("%d disconnected callers, replaced %t", b.callers.Load(), b.replaced())
	}
}
