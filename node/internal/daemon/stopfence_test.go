package daemon

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/lsnode/lsnode/node/internal/handover"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestEndOfTermDoesNotMistakeASwitchoverForATransaction(t *testing.T) {
	runPlanned(t, "auto", make([]Config, 3), func(l *plannedLife) {
		l.readOnly = true
		old, target, term := l.primary, l.hosts[1], l.term
		n := old.node()
		l.background(func(ctx context.Context) { _ = n.Switchover(ctx, target.cfg.Name) }) // it is interrupted
		if !l.catch(time.Second, func() bool { return term.Phase.Drained() > 0 }) {
			l.fail("the switchover has taken no lock")
		}
		l.net.Cut(old.ip, target.ip) // The switchover waits for its target while it has the locks.
		term.End(errArchiveSettings) // Any other cause is logged as an error, which fails a life.
		l.await("the end of the term", func() bool { return n.roles.Session() == nil })
		for open := range term.Undrained.Range {
			l.fail("an open transaction is reported on %v", open)
		}
		l.net.Heal()
		l.readOnly, l.writtenAt = false, time.Time{}
	})
}

// The term ends just before a switchover fences. Nothing would capture a later commit.
func TestFailedSwitchoverAdmitsNoWriterAfterTheTerm(t *testing.T) {
	runPlanned(t, "auto", make([]Config, 3), func(l *plannedLife) {
		l.readOnly = true
		h, term := l.primary, l.term
		n, p := h.node(), &term.Phase
		func() {
			p.Lock()
			defer p.Unlock()
			testenv.Must(l.t, errors.Join(p.BeginSwitchover(), p.Drain(term.Ctx, n.databases.All()), p.BeginFence(term.Ctx)))
			term.End(errArchiveSettings)
			l.step()
			testenv.Must(l.t, errors.Join(term.Phase.Undo(term.Valid), term.Phase.Resume()))
			if l.readOnly = false; l.use(l.databases[0], h) {
				l.fail("a commit was accepted after capture had ended")
			}
		}()
		l.writtenAt = time.Time{}
	})
}

func TestStopDeliversATenantThatIsOpenedDuringItsUpload(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	t.Run("the term ends immediately", func(t *testing.T) { stopWithLateTenant(t, false) })
	t.Run("a download prolongs the term", func(t *testing.T) { stopWithLateTenant(t, true) })
}

func stopWithLateTenant(t *testing.T, slow bool) {
	runPlanned(t, "auto", []Config{{}, {NoPromote: true}, {NoPromote: true}}, func(l *plannedLife) {
		h, term := l.primary, l.term
		n, run := h.node(), l.run(h)
		if run.slow = slow; slow {
			l.download(h)
		}
		run.signalled = time.Now()
		h.terminate()
		if !l.catch(handover.KillTimeout, term.Phase.Held) {
			l.fail("the writers are not blocked")
		}
		tenant := l.createDatabase(h, "late")
		opened := func() bool { d := n.databases.Known("late"); return d != nil && d.Unfenced() }
		if !l.catch(time.Second, opened) || term.Phase.HandingOver() || !l.use(tenant, h) {
			l.fail("the tenant was not opened during the upload")
		}
		term.Phase.Lock() // The end of the term needs this mutex after capture has ended, and before it fences the rest.
		l.readOnly = true // The node has time to deliver the earlier commits.
		l.await("the end of the term", func() bool { return term.Ctx.Err() != nil })
		l.readOnly = false
		l.use(tenant, h)
		term.Phase.Unlock()
		if h.awaitExit(); run.err != nil {
			l.fail("%s exited with: %v", h, run.err)
		}
		if got := l.checkArchive(tenant); got != tenant.last() {
			l.fail("%s exited without an error, but the archive lacks commit %d", h, tenant.last().id)
		}
	})
}
