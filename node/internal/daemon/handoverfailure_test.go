package daemon

import (
	"context"
	"database/sql"
	"errors"
	"syscall"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/internal/handover"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// onLastWord calls do when a primary that has blocked its writers asks this node to take over.
func (n *Node) onLastWord(do func(context.Context)) {
	n.cluster.Server.Handle(handover.MethodTakeOver, member.Method(func(ctx context.Context, from string, r handover.TakeOverRequest) (member.Empty, error) {
		if r.Epoch != 0 {
			do(ctx)
		}
		return n.handover.HandleTakeOver(ctx, from, r)
	}))
}

// handOverWithLateTenant starts a handover, and opens a tenant after the primary has taken its write locks. It calls
// hinder with a function that lets the handover continue, and returns the handover's error.
func (l *plannedLife) handOverWithLateTenant(hinder func(tenant *lifeDatabase, proceed func())) (err error) {
	l.readOnly = true
	h, target := l.primary, l.hosts[1]
	n, asked, proceed := h.node(), make(chan bool, 1), make(chan struct{})
	target.node().onLastWord(func(ctx context.Context) {
		asked <- true
		select {
		case <-proceed:
		case <-ctx.Done():
		}
	})
	ended := l.background(func(ctx context.Context) { err = n.Handover(ctx, target.id) })
	l.await("the writers are blocked", func() bool { return len(asked) > 0 })
	tenant := l.createDatabase(h, "late")
	l.await("the tenant is opened", func() bool { d := n.databases.Known("late"); return d != nil && d.Unfenced() })
	hinder(tenant, func() { close(proceed) })
	l.await("the handover", ended)
	target.node().handover.Handle(target.node().cluster.Server)
	l.readOnly, l.writtenAt = false, time.Time{}
	return err
}

func TestHandoverFailsIfALateTenantCannotBeLocked(t *testing.T) {
	runPlanned(t, "wan", make([]Config, 3), func(l *plannedLife) {
		var db *sql.DB
		err := l.handOverWithLateTenant(func(tenant *lifeDatabase, proceed func()) {
			db = l.connect(l.primary.path(tenant.name), "rw")
			_, err := db.Exec("BEGIN IMMEDIATE")
			testenv.Must(l.t, err)
			proceed()
		})
		testenv.Must(l.t, db.Close())
		if _, ok := errors.AsType[handover.WritersError](err); !ok {
			l.fail("the handover returned %v", err)
		}
	})
}

func TestHandoverFailsIfTheSuccessorDoesNotConfirmALateTenant(t *testing.T) {
	runPlanned(t, "wan", make([]Config, 3), func(l *plannedLife) {
		err := l.handOverWithLateTenant(func(_ *lifeDatabase, proceed func()) {
			proceed()
			if !l.catch(time.Second, l.term.Phase.HandingOver) {
				l.fail("the handover has not continued")
			}
			l.cut(l.hosts[1:2], l.hosts[:1]) // The last request is on its way.
		})
		if l.net.Heal(); err == nil {
			l.fail("the handover succeeded")
		}
	})
}

func TestHandoverFailsIfADatabaseCannotBeFenced(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		w := newTrio(t)
		old := w.primary()
		n, target := old.node.Load(), w.others(old)[0].node.Load()
		target.onLastWord(func(context.Context) {
			// Both the fence mark and a revocation need a lock on this file.
			if err := n.databases.Known("app").File.Shm().Close(); err != nil {
				t.Error(err)
			}
		})
		err := n.Handover(t.Context(), target.cluster.Self())
		if !errors.Is(err, syscall.EBADF) || n.handover.HandedOver.Load() {
			t.Errorf("the handover returned %v; handed over: %t", err, n.handover.HandedOver.Load())
		}
		old.stopMayFail = true
	})
}
