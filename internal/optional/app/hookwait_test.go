package app

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/node/config"
)

func TestHookWaitEndsWithTheHookOrItsLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var w HookWait
		want := func(epoch uint64, pending bool, when string) {
			t.Helper()
			if got := w.pending(epoch); got != pending {
				t.Errorf("%s: pending(%d) = %t", when, epoch, got)
			}
		}
		want(1, true, "before the hook is queued")
		w.Begin(1)
		w.End(1)
		want(1, false, "after the hook")

		w.Begin(3)
		w.End(2)
		time.Sleep(maxHookWait - time.Millisecond)
		want(3, true, "after the hook of an earlier term")
		time.Sleep(time.Millisecond)
		want(3, false, "at the limit")
	})
}

func TestWritesAwaitOnlyAPromoteHookWithoutExec(t *testing.T) {
	promote := config.Hooks{OnPromote: "restart"}
	for cfg, want := range map[*config.Config]bool{
		{Hooks: promote}:                        true,
		{Hooks: promote, ExecPrimary: "jobs"}:   true,
		{Hooks: promote, Exec: "server"}:        false,
		{Hooks: config.Hooks{OnDemote: "stop"}}: false,
	} {
		r := &router{Proxies: &Proxies{Roles: &role.Roles{Config: cfg}}}
		if got := r.hookPending(1); got != want {
			t.Errorf("hookPending() = %t with --exec %q and %+v", got, cfg.Exec, cfg.Hooks)
		}
	}
}
