package daemon

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/database"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/proxy"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// importTenant commits a row to the database tenant that the followers and the archive need about the given time to receive.
func (s *shop) importTenant(transfer time.Duration) {
	const rate = 50_000
	for _, h := range s.where(func(h *lifeHost) bool { return h != s.primary }) {
		s.net.Throttle(s.primary.ip, h.ip, rate)
	}
	s.primary.uploadRate.Store(rate)
	testenv.Must(s.t, s.execOn(s.t.Context(), s.primary.path("tenant"),
		fmt.Sprintf("CREATE TABLE imported AS SELECT randomblob(%d)", rate*int(transfer.Seconds()))))
}

// stallTenant keeps the only running follower from storing the database tenant, until that is stuck.
func (s *shop) stallTenant() {
	s.hosts[2].crash(true)
	s.stallTenantOn(s.hosts[1])
}

// stallTenantOn keeps a follower from storing further commits of the database tenant, and commits one.
func (s *shop) stallTenantOn(follower *lifeHost) {
	s.t.Cleanup(follower.node().databases.Known("tenant").LockContent())
	s.commitUnsynced("tenant") // The follower logs this commit, and then blocks.
	time.Sleep(time.Second)
	s.commitUnsynced("tenant")
}

// A retry may have read any database, so it waits for one that is stuck as long as its transfer advances.
func TestLateRetryWaitsForAnotherDatabaseThatAdvances(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		others  []Config
		prepare func(*life)
		down    bool
	}{
		"three hosts":    {thirdHost, func(*life) {}, false},
		"voting archive": {[]Config{{}}, votingArchive, true},
	} {
		virtualtest.RunSub(t, name, func(t *testing.T) {
			s := openIdleShop(t, proxy.Rules{}, c.others, c.prepare)
			s.addTenant()
			if c.down {
				s.hosts[1].crash(true)
				s.pass(5 * time.Second)
			}
			s.importTenant(30 * time.Second)
			first := s.send(s.primary, "POST /page")
			s.pass(2 * database.StuckAfter)
			s.wantWithin(5*time.Second, time.Minute, http.StatusOK, s.send(s.primary, "POST /page"))
			n := s.primary.node()
			if !n.roles.Session().Barrier.OnQuorum("tenant", n.shared.TXLog.Last("tenant")) {
				s.fail("the retry is confirmed, although no quorum has the tenant's commit")
			}
			<-first.done
		})
	}
}

func TestRequestsSkipOnlyAStalledDatabase(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := openIdleShop(t, proxy.Rules{}, thirdHost)
		s.addTenant()
		s.stallTenant()
		commit := func() { s.commitUnsynced("tenant") }
		early := append(s.sendAround(commit, "GET /order?takes=1s"), s.send(s.primary, "POST /order"))
		for _, v := range early {
			s.wantWithin(database.StuckAfter-time.Second, database.StuckAfter+3*time.Second, http.StatusOK, v)
		}
		s.wantWithin(time.Second, 2*time.Second, http.StatusOK, s.sendAround(commit, "GET /order?takes=1s")[0])
		s.wantWithin(0, time.Second, http.StatusOK, s.send(s.primary, "POST /order"))
	})
}

func TestReadDoesNotSkipTheOnlyDatabase(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := openIdleShop(t, proxy.Rules{}, thirdHost)
		s.stallApp()
		s.pass(30 * time.Second)
		s.wantWithin(5*time.Second, 7*time.Second, http.StatusBadGateway, s.send(s.primary, "GET /order"))
		s.pass(time.Second)
		s.wantWithin(0, time.Second, http.StatusOK, s.send(s.primary, "GET /page"))
	})
}

// stallApp keeps the only running follower from storing further commits of the database app, and commits one.
func (s *shop) stallApp() {
	s.hosts[2].crash(true)
	s.t.Cleanup(s.hosts[1].node().databases.Known("app").LockContent())
	s.commitUnsynced("app") // The follower logs this commit, and then blocks.
	time.Sleep(time.Second)
	s.commitUnsynced("app")
}

// A capture that logs nothing counts like a transfer that does not advance.
func TestRequestsSkipADatabaseWhoseCaptureHasStalled(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := openIdleShop(t, proxy.Rules{}, thirdHost)
		s.addTenant()
		s.stallCapture()
		s.exec("INSERT INTO orders VALUES('is not captured')")
		s.pass(time.Minute)
		s.wantWithin(database.StuckAfter, 15*time.Second, http.StatusOK, s.send(s.primary, "POST /page"))
		s.wantWithin(0, time.Second, http.StatusOK, s.send(s.primary, "POST /page"))
		s.wantWithin(0, time.Second, http.StatusOK, s.send(s.primary, "GET /order"))
	})
}
