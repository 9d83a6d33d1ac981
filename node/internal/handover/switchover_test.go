package handover

import (
	"context"
	"errors"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/cluster/rpc"
	"github.com/lsnode/lsnode/internal/core/database"
	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"golang.org/x/sys/unix"
)

// onLockedSync calls do with the number of each sync that occurs while the writers are blocked, from 1.
func (n *testNode) onLockedSync(do func(count int) error) {
	count := 0
	n.onSync = func() error {
		if !n.term.Phase.Leaving() {
			return nil
		}
		count++
		return do(count)
	}
}

func (n *testNode) wantHandedOver(name string) {
	n.t.Helper()
	n.wantWrite(name, fenced)
	if has, last := n.successorHas[name], n.h.TXLog.Last(name); has != last || !n.Known(name).Handover.Done() {
		n.t.Errorf("the successor has %s at %s, want %s; recorded: %t", name, has, last, n.Known(name).Handover.Done())
	}
}

func (n *testNode) wantServing() {
	n.t.Helper()
	n.wantWrite("app", accepted)
	if n.term.Phase.Leaving() || n.term.Ctx.Err() != nil || n.h.Transferred(n.term) || n.h.HandedOver.Load() {
		n.t.Error("the term does not continue")
	}
}

func TestHandoverDeliversEveryCommit(t *testing.T) {
	cases(t, map[string]func(*testing.T, *testNode){
		"a database appears after the drain": func(t *testing.T, n *testNode) {
			n.onLockedSync(func(count int) error {
				n.wantWrite("app", blocked)
				if count == 1 {
					n.create("late")
					n.wantWrite("late", accepted)
				}
				return nil
			})
			testenv.Must(t, n.h.Handover(t.Context(), "n2"))
			n.wantHandedOver("app")
			n.wantHandedOver("late")
			if n.h.Transferred(&role.Session{Session: &database.Session{Epoch: 3}}) {
				t.Error("the transfer counts for a later term")
			}
		},
		"a long transaction blocks no other database": func(t *testing.T, n *testNode) {
			n.create("other")
			commit := n.beginWrite("app")
			time.AfterFunc(time.Second, func() { n.wantWrite("other", accepted); commit() })
			testenv.Must(t, n.h.Handover(t.Context(), "n2"))
			n.wantHandedOver("app")
		},
		"the SQL service has a transaction": func(t *testing.T, n *testNode) {
			commit := n.beginWrite("app")
			n.h.DrainSQL = func(context.Context) { commit() }
			testenv.Must(t, n.h.Handover(t.Context(), "n2"))
			n.wantHandedOver("app")
		},
		"a tenant is being registered": func(t *testing.T, n *testNode) {
			registered := time.Now().Add(time.Second)
			n.adopting = func() []string {
				if time.Now().Before(registered) {
					return []string{"shop"}
				}
				return nil
			}
			testenv.Must(t, n.h.Handover(t.Context(), "n2"))
		},
	})
}

func TestFailedHandoverIsUndone(t *testing.T) {
	wantWritersError := func(t *testing.T, n *testNode) {
		if err := n.h.Handover(t.Context(), "n2"); !errors.As(err, new(WritersError)) {
			t.Errorf("got error %v, want a WritersError", err)
		}
	}
	cases(t, map[string]func(*testing.T, *testNode){
		"the successor is down": func(t *testing.T, n *testNode) {
			n.onSync = func() error { n.wantWrite("app", accepted); return errDown }
			wantError(t, n.h.Handover(t.Context(), "n2"), errDown.Error())
			n.wantServing()
		},
		"the successor is still starting": func(t *testing.T, n *testNode) {
			starting := &rpc.Error{Code: rpc.CodeUnknownMethod}
			n.onCall = func(string) error { return starting }
			wantError(t, n.h.Handover(t.Context(), "n2"), starting.Error())
			n.wantServing()
		},
		"the successor lacks a late database": func(t *testing.T, n *testNode) {
			n.onLockedSync(func(count int) error {
				if count > 1 {
					return errDown
				}
				n.create("late")
				return nil
			})
			wantError(t, n.h.Handover(t.Context(), "n2"), errDown.Error())
			n.wantServing()
		},
		"a transaction stays open": func(t *testing.T, n *testNode) {
			commit := n.beginWrite("app")
			n.onLockedSync(func(int) error { return errDown })
			wantWritersError(t, n)
			commit()
			n.wantServing()
		},
		"one of two late databases has a transaction": func(t *testing.T, n *testNode) {
			n.onLockedSync(func(count int) error {
				if count == 1 {
					n.create("busy")
					n.create("late")
					n.beginWrite("busy")
				}
				return nil
			})
			wantWritersError(t, n)
			n.wantServing()
		},
		"the check for tenants times out": func(t *testing.T, n *testNode) {
			n.adopting = func() []string { time.Sleep(2 * handoverTimeout); return nil }
			wantError(t, n.h.Handover(t.Context(), "n2"), "deadline")
			n.wantServing()
		},
		"fencing fails": func(t *testing.T, n *testNode) {
			n.failFencing(func() {})
			n.wantServing()
		},
		"fencing fails, and the lease ends": func(t *testing.T, n *testNode) {
			n.failFencing(func() { n.expired.Store(true) })
			n.wantWrite("app", fenced)
			wantError(t, context.Cause(n.term.Ctx), dbfile.ErrDeposed.Error())
		},
	})
}

// failFencing attempts a handover that fences "app", but cannot write to the WAL of another database. It calls
// afterDrain before that.
func (n *testNode) failFencing(afterDrain func()) {
	n.create("broken")
	d := n.Known("broken")
	readOnly, err := os.Open(d.Path + "-wal")
	testenv.Must(n.t, err)
	defer readOnly.Close()
	wal := int(d.File.Wal().Fd())
	saved, err := unix.FcntlInt(uintptr(wal), unix.F_DUPFD_CLOEXEC, 0)
	testenv.Must(n.t, err)
	n.onLockedSync(func(int) error {
		afterDrain()
		return unix.Dup3(int(readOnly.Fd()), wal, unix.O_CLOEXEC)
	})
	wantError(n.t, n.h.Handover(n.t.Context(), "n2"), "broken")
	testenv.Must(n.t, errors.Join(unix.Dup3(saved, wal, unix.O_CLOEXEC), unix.Close(saved)))
}

func TestPrimaryWithAFailedDiskDeliversBeforeItAbandons(t *testing.T) {
	abandon := func(n *testNode, succeeds bool) {
		n.h.DeliverAndAbandon(n.term, "n2", func(context.Context) bool {
			n.wantWrite("app", blocked)
			if has, last := n.successorHas["app"], n.h.TXLog.Last("app"); has != last {
				n.t.Errorf("the successor is at %s, want %s", has, last)
			}
			return succeeds
		})
		synctest.Wait()
	}
	cases(t, map[string]func(*testing.T, *testNode){
		"a voter takes over":  func(_ *testing.T, n *testNode) { abandon(n, true); n.wantWrite("app", blocked) },
		"no voter takes over": func(_ *testing.T, n *testNode) { abandon(n, false); n.wantServing() },
	})
}
