package daemon

import (
	"context"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
)

// An audit can take a day. Its node may meanwhile repair a damaged page and become primary, and must then keep that role.
func TestRepairedDamageCausesNoSwitchover(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		l := newLife(t, time.Millisecond)
		l.addHost(Config{})
		l.repair()
		l.execute("CREATE TABLE blob AS SELECT randomblob(100000)")
		l.pass(time.Second)
		h := l.addHost(Config{})
		l.addHost(Config{})
		l.repair()
		n, former := h.node(), l.primary.node()
		overwrite(t, h.path("app"))
		resume := make(chan struct{})
		audited := l.background(func(ctx context.Context) {
			pause := func(ctx context.Context, _ time.Duration) { backoff.Until(ctx, resume) }
			if _, repaired, err := n.verifier.Check(ctx, n.databases.Known("app"), pause); !repaired || err != nil {
				t.Errorf("Check() = %t, %v, want repaired damage", repaired, err)
			}
		})
		l.step()
		l.await("the repair", l.background(func(ctx context.Context) { _, _ = former.Verify(ctx, "app", true) }))
		l.await("a switchover", l.background(func(ctx context.Context) { _ = former.Switchover(ctx, h.cfg.Name) }))
		l.await("the new primary", func() bool { return l.primary == h })
		l.repair()
		close(resume)
		l.checkCalm(10 * time.Second)
		l.await("the audit's end", audited)
	})
}
