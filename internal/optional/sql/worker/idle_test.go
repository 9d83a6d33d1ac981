package worker

import (
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"
)

// An idle process is killed, but not while a transaction may still be open in it.
func TestIdleProcessOutlivesTransactions(t *testing.T) {
	for _, task := range []Task{{Time: time.Hour}, {Limits: Limits{Idle: time.Hour}}} {
		// Simulate both an instant request and one that outlasts idleTimeout.
		for _, duration := range []time.Duration{0, 2 * idleTimeout} {
			synctest.Test(t, func(t *testing.T) {
				near, far := net.Pipe()
				defer far.Close()
				l := &child{process: new(os.Process), conn: newClient(near), exited: make(chan struct{})}
				close(l.exited)
				w := &Worker{child: l}
				w.mu.Lock()
				l.idleTimer = time.AfterFunc(idleTimeout, func() { w.killIfIdle(l) })
				w.mu.Unlock()
				_, k, err := w.admit(t.Context(), task, func() bool { return true })
				if err != nil {
					t.Fatal(err)
				}
				time.Sleep(duration)
				k.unregister()
				if time.Sleep(time.Hour - time.Second); l.killed.Load() {
					t.Errorf("%+v: the process was killed before the transaction's idle limit", task)
				}
				if time.Sleep(2 * time.Hour); !l.killed.Load() {
					t.Errorf("%+v: the idle process was not killed", task)
				}
			})
		}
	}
}
