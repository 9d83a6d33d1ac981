package daemon

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// pausingContext calls pause when a request first waits, as if the request's goroutine were not scheduled meanwhile.
type pausingContext struct {
	context.Context
	pause func()
	once  sync.Once
}

// Done implements [context.Context].
func (c *pausingContext) Done() <-chan struct{} {
	c.once.Do(c.pause)
	return c.Context.Done()
}

// A later term could have adopted another node's file, which lacks the caller's commits.
func TestSyncThatAwaitsAnAdoptionIsNotConfirmedByALaterTerm(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		cfg := emptyHost(t, "n1", "")
		n := start(t, cfg)
		running := asRunning(n)
		testenv.Must(t, running.Ready(expiringIn(t, time.Minute)))
		// The first transaction has spilled to the file, so the adoption is due until it commits.
		db := connectAndRun(t, cfg.Databases[0].Path, "PRAGMA cache_size=1; BEGIN; CREATE TABLE t AS SELECT zeroblob(500000)")
		roles := n.node.Load().roles
		changeTerm := func() {
			term := roles.Session()
			term.End(errors.New("ended by the test"))
			_, err := db.Exec("COMMIT")
			testenv.Must(t, err)
			n.waitFor("the next term", func() bool { return roles.Session() != term && n.state("app") == api.StatePrimary })
			_, err = running.Sync(expiringIn(t, time.Minute), "app")
			testenv.Must(t, err)
		}
		_, err := running.Sync(&pausingContext{Context: expiringIn(t, time.Hour), pause: changeTerm}, "app")
		if !errors.Is(err, api.ErrUnconfirmed) {
			t.Errorf("Sync() = %v, want %v", err, api.ErrUnconfirmed)
		}
	})
}
