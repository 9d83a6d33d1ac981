package daemon

import (
	"context"
	"net/http"
	"os"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/internal/core/database"
	"github.com/lsnode/lsnode/internal/core/database/catalog"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/proxy"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// openIdleShop is like openShop, but only the test commits.
func openIdleShop(t *testing.T, rules proxy.Rules, others []Config, prepare ...func(*life)) *shop {
	s := openShop(t, rules, others, prepare...)
	s.readOnly = true
	return s
}

// stallCapture keeps the primary from logging further commits, until resume is called or the test ends.
func (s *shop) stallCapture() (resume func()) {
	resumed := make(chan struct{})
	resume = sync.OnceFunc(func() { close(resumed) })
	s.t.Cleanup(resume)
	synctest.Wait()
	n, stalled := s.primary.node(), make(chan struct{})
	n.roles.Session().OnWrite = sync.OnceFunc(func() { close(stalled); <-resumed })
	_, err := n.databases.Known("app").Flush(s.t.Context()) // orders that assignment before capture's next commit
	testenv.Must(s.t, err)
	s.exec("INSERT INTO orders VALUES('stalls capture')")
	// A background snapshot must not be the first to ship this commit, because it would stall with the database's lock.
	go func() { _, _ = n.databases.Known("app").Flush(s.t.Context()) }()
	select {
	case <-stalled:
	case <-time.After(s.patience()):
		s.fail("capture misses the commit")
	}
	return resume
}

// failFsync makes one fsync of the primary's WAL fail, so that later syncs of its files fail too.
func (s *shop) failFsync() {
	synctest.Wait()
	d := s.primary.node().databases.Known("app")
	defer breakFsync(s.t, d.File.Wal())()
	if d.SyncFiles(s.t.Context()) == nil {
		s.fail("the fsync has succeeded")
	}
}

// commitUnsynced commits to a database as a job does, and waits until the primary has logged the commit.
func (s *shop) commitUnsynced(name string) {
	testenv.Must(s.t, s.execOn(s.t.Context(), s.primary.path(name), "CREATE TABLE IF NOT EXISTS job(v); INSERT INTO job VALUES(1)"))
	_, err := s.primary.node().Committed(s.t.Context(), name)
	testenv.Must(s.t, err)
}

// addTenant creates the database tenant, and waits until a quorum has it.
func (s *shop) addTenant() {
	s.want(http.StatusOK, s.sendAround(func() {
		if s.signUp(s.primary, "tenant") == nil {
			s.fail("cannot create the tenant")
		}
	}, "POST /page?takes=20ms")...)
	s.pass(time.Second)
}

// sendAround sends requests to the primary, and calls commit while the application handles them.
func (s *shop) sendAround(commit func(), requests ...string) (visits []*shopVisit) {
	for _, request := range requests {
		visits = append(visits, s.send(s.primary, request))
	}
	time.Sleep(10 * time.Millisecond)
	commit()
	return visits
}

// Each kind of trouble keeps a commit from the usual wait for a quorum. The slow read ends after the term.
func TestIsolatedPrimaryInFurtherTroubleConfirmsNoCommit(t *testing.T) {
	t.Parallel()
	order := func(s *shop) { s.exec("INSERT INTO orders VALUES(1)") }
	for name, c := range map[string]struct{ trouble, commit func(*shop) }{
		"stalled capture": {func(s *shop) { s.stallCapture(); s.pass(time.Second) }, order},
		"stuck database":  {func(s *shop) { s.slowImport(40 * time.Second); s.pass(15 * time.Second) }, order},
		"new database":    {func(*shop) {}, func(s *shop) { s.signUp(s.primary, "tenant") }},
		"file that was empty": {func(s *shop) {
			testenv.Must(s.t, os.WriteFile(s.primary.path("tenant"), nil, 0o644))
			s.pass(5 * time.Second)
		}, func(s *shop) {
			testenv.Must(s.t, s.execOn(s.t.Context(), s.primary.path("tenant"), "CREATE TABLE t(v)"))
		}},
	} {
		virtualtest.RunSub(t, name, func(t *testing.T) {
			s := openIdleShop(t, proxy.Rules{}, thirdHost)
			s.pass(time.Second)
			c.trouble(s)
			s.isolate()
			requests := []string{"GET /page?takes=20ms", "GET /page?takes=10s"}
			if name != "stuck database" { // there, a write is held
				requests = append(requests, "POST /page?takes=20ms")
			}
			s.want(http.StatusBadGateway, s.sendAround(func() { c.commit(s) }, requests...)...)
		})
	}
}

// The sync fails immediately, while the archive's long lease keeps the term valid.
func TestIsolatedPrimaryConfirmsNoReadWhoseSyncFails(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := openIdleShop(t, proxy.Rules{}, []Config{{}}, votingArchive)
		s.pass(time.Second)
		s.failFsync()
		s.want(http.StatusBadGateway, s.send(s.isolate(), "GET /order"))
	})
}

// The second request ends after the first one's flush has timed out.
func TestWriteFailsIfItsCommitIsNotCaptured(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := openIdleShop(t, proxy.Rules{}, nil)
		s.pass(time.Second)
		resume := s.stallCapture()
		order := func() { s.exec("INSERT INTO orders VALUES(1)") }
		s.want(http.StatusBadGateway, s.sendAround(order, "POST /page?takes=20ms", "POST /page?takes=10s")...)
		s.want(http.StatusServiceUnavailable, s.send(s.primary, "POST /order"))
		resume()
		s.want(http.StatusOK, s.send(s.primary, "POST /order"))
	})
}

// The followers are healthy, and have every commit that the primary has logged.
func TestReadFailsIfItsCommitIsNotCaptured(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := openIdleShop(t, proxy.Rules{}, thirdHost)
		s.pass(time.Second)
		s.stallCapture()
		s.want(http.StatusBadGateway, s.send(s.primary, "GET /order"))
	})
}

// The first attempt's sync leaves its commit on the primary's disk, which suffices only without --proxy-sync.
func TestStrictProxyConfirmsNoRetryWithOneCopy(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := openIdleShop(t, proxy.Rules{Sync: true}, aWitness)
		s.hosts[1].crash(true)
		order := s.send(s.primary, "POST /order")
		s.pass(time.Second)
		s.want(http.StatusBadGateway, order, s.send(s.primary, "POST /page"))
		s.want(http.StatusServiceUnavailable, s.send(s.primary, "POST /page"))
	})
}

func TestRetryFailsWhileItsFirstAttemptLacksAQuorum(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := openIdleShop(t, proxy.Rules{Sync: true}, aWitness)
		t.Cleanup(s.hosts[1].node().databases.Known("app").LockContent())
		s.exec("INSERT INTO orders VALUES('the follower logs this commit, and then blocks')")
		s.pass(time.Second)
		order := s.send(s.primary, "POST /order")
		s.pass(time.Second)
		s.want(http.StatusBadGateway, order, s.send(s.primary, "POST /page"))
	})
}

// If one copy suffices, a request that may have read an earlier commit still waits for that copy's fsync.
func TestRetryFsyncsTheOnlyCopyOfItsFirstAttempt(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := openIdleShop(t, proxy.Rules{}, aWitness)
		s.hosts[1].crash(true)
		s.pass(5 * time.Second)
		s.commitUnsynced("app")
		retry, log := s.send(s.primary, "POST /page"), s.primary.node().shared.TXLog
		<-retry.done
		if durable, last := log.Durable("app"), log.Last("app"); durable != last {
			s.fail("the log is durable up to %s, want %s", durable, last)
		}
		s.want(http.StatusOK, retry)
	})
}

// A sole voter restarts from its database files, so a commit that is durable only in its log is not confirmed.
func TestSoleVoterConfirmsNoRetryAfterAFailedFsync(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := openIdleShop(t, proxy.Rules{}, nil)
		s.pass(time.Second)
		s.commitUnsynced("app")
		s.failFsync()
		s.pass(2 * time.Second) // the log's periodic fsync covers the commit
		s.want(http.StatusBadGateway, s.send(s.primary, "POST /page"))
	})
}

func TestWriteToTwoDatabasesFailsIfOneCannotBeSynced(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := openIdleShop(t, proxy.Rules{}, nil)
		s.addTenant()
		commit := func() {
			s.commitUnsynced("app")
			s.commitUnsynced("tenant")
			s.failFsync() // last, because a commit that restarts the WAL makes up for a failed fsync
		}
		s.pass(database.RetryWindow) // otherwise the wait for an earlier commit may fail the request too
		s.want(http.StatusBadGateway, s.sendAround(commit, "POST /page?takes=1s")...)
	})
}

// A sync may fail for a tenant that is gone, but that excuses no commit that the cluster still needs.
func TestTenantThatWasDeletedOrRemovedStillNeedsAQuorum(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ before, after func(*shop) }{
		"the name of a deleted tenant": {before: func(s *shop) {
			var err error
			s.await("the deletion", s.background(func(ctx context.Context) { _, err = s.primary.node().registrar.Delete(ctx, "tenant") }))
			testenv.Must(s.t, err)
			s.addTenant()
		}, after: func(*shop) {}},
		"removed after the commit": {before: func(*shop) {}, after: func(s *shop) {
			testenv.Must(s.t, os.Remove(s.primary.path("tenant")))
		}},
	} {
		virtualtest.RunSub(t, name, func(t *testing.T) {
			s := openIdleShop(t, proxy.Rules{Sync: true}, aWitness)
			s.addTenant()
			c.before(s)
			s.hosts[1].crash(true)
			s.want(http.StatusBadGateway, s.sendAround(func() { s.commitUnsynced("tenant"); c.after(s) }, "POST /page?takes=1s")...)
		})
	}
}

// The application may have shown a commit that capture has not logged yet. No position covers that commit, so the visitor's next
// read must go to the primary.
func TestPageHasABookmarkOnlyIfCaptureIsCurrent(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := openIdleShop(t, proxy.Rules{}, thirdHost)
		s.pass(time.Second)
		page := s.sendAround(func() { s.exec("INSERT INTO orders VALUES(1)") }, "GET /page?takes=20ms")[0]
		s.want(http.StatusOK, page)
		if page.bookmark == "" || page.bookmark == "*" {
			s.fail("the page has the bookmark %q, want a position", page.bookmark)
		}

		s.stallCapture()
		s.exec("INSERT INTO orders VALUES(2)")
		// File timestamps follow real time. The page must start in a later tick, or that commit could be its own.
		for tick := catalog.FileClock(); !catalog.FileClock().After(tick.Add(10 * time.Millisecond)); {
			runtime.Gosched()
		}
		page = s.send(s.primary, "GET /page")
		if s.want(http.StatusOK, page); page.bookmark != "*" {
			s.fail("the page has the bookmark %q, which lacks the last commit", page.bookmark)
		}
	})
}
