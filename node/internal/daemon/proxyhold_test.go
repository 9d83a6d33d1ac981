package daemon

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/proxy"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// wantOrders checks how many orders of requests a host's database has.
func (s *shop) wantOrders(h *lifeHost, want int) {
	s.t.Helper()
	db := s.connect(h.path("app"), "ro")
	defer db.Close()
	var got int
	testenv.Must(s.t, db.QueryRow("SELECT count(*) FROM orders WHERE v = 1").Scan(&got))
	if got != want {
		s.fail("%s has %d orders, want %d", h, got, want)
	}
}

// order sends an order through each of the first two hosts.
func (s *shop) order() []*shopVisit {
	return []*shopVisit{s.send(s.hosts[0], "POST /order"), s.send(s.hosts[1], "POST /order")}
}

func TestWriteIsHeldWhileAnImportLacksAQuorum(t *testing.T) {
	testenv.Extended(t, "simulates a slow transfer of minutes")
	virtualtest.Run(t, func(t *testing.T) {
		s := openIdleShop(t, proxy.Rules{}, thirdHost)
		s.addTenant()
		s.importTenant(80 * time.Second)
		s.pass(4 * time.Second)
		early := s.order()
		s.pass(40 * time.Second)
		late := s.order()
		s.wantWithin(0, time.Second, http.StatusOK, s.send(s.primary, "GET /page"))
		for _, v := range early {
			s.wantWithin(59*time.Second, 61*time.Second, http.StatusServiceUnavailable, v)
		}
		s.wantOrders(s.primary, 0)
		s.want(http.StatusOK, late...)
		s.wantOrders(s.primary, 2)
	})
}

// The second import is not on a quorum when the hold ends, so the orders wait for it after the application's response.
func TestLaterCommitsProlongNoHoldAndAllWaitsAreLimited(t *testing.T) {
	testenv.Extended(t, "simulates a slow transfer of minutes")
	virtualtest.Run(t, func(t *testing.T) {
		s := openIdleShop(t, proxy.Rules{}, thirdHost)
		s.slowImport(61 * time.Second)
		s.pass(4 * time.Second)
		orders := s.order()
		s.pass(10 * time.Second)
		s.slowImport(90 * time.Second)
		for _, v := range orders {
			s.wantWithin(114*time.Second, 115*time.Second+100*time.Millisecond, http.StatusBadGateway, v)
		}
		s.wantOrders(s.primary, 2)
	})
}

func TestHeldWriteGoesToTheNextPrimary(t *testing.T) {
	testenv.Extended(t, "simulates a slow transfer of minutes")
	t.Parallel()
	virtualtest.RunSub(t, "failover", func(t *testing.T) {
		s := openIdleShop(t, proxy.Rules{}, thirdHost)
		s.slowImport(60 * time.Second)
		s.pass(4 * time.Second)
		order := s.send(s.hosts[1], "POST /order")
		s.pass(20 * time.Second)
		s.hosts[0].crash(true)
		s.want(http.StatusOK, order)
		s.pass(time.Second)
		s.wantOrders(s.hosts[1], 1)
	})
	virtualtest.RunSub(t, "switchover", func(t *testing.T) {
		s := openIdleShop(t, proxy.Rules{}, thirdHost)
		s.slowImport(20 * time.Second)
		s.pass(4 * time.Second)
		orders := s.order()
		s.pass(14 * time.Second)
		began := time.Now()
		s.primary.node().proxies.AwaitWrites(t.Context(), time.Minute)
		if waited := time.Since(began); waited > 0 {
			s.fail("a handover waits %v for the held writes", waited)
		}
		testenv.Must(t, s.switchOver(s.hosts[0], s.hosts[1].cfg.Name))
		s.want(http.StatusOK, orders...)
		s.pass(time.Second)
		s.wantOrders(s.hosts[1], 2)
	})
}

func TestWriteIsRefusedWhileTheOnlyDatabaseHasStalled(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := openIdleShop(t, proxy.Rules{}, thirdHost)
		s.stallApp()
		s.pass(30 * time.Second)
		for _, v := range s.order() {
			s.wantWithin(10*time.Second, 11*time.Second, http.StatusServiceUnavailable, v)
		}
		s.wantOrders(s.primary, 0)
	})
}

func TestWriteThatOneCopyWouldConfirmIsNotHeld(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := openIdleShop(t, proxy.Rules{}, aWitness)
		s.slowImport(90 * time.Second)
		s.pass(4 * time.Second)
		order := s.send(s.primary, "POST /order")
		s.pass(time.Second)
		s.wantOrders(s.primary, 1)
		s.want(http.StatusOK, order)
	})
}

// A stalled capture stands in for the full log.
func TestNoHostVotesWithoutTheCommitsThatOnlyTheFilesHave(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := openIdleShop(t, proxy.Rules{}, nil)
		n, resume := s.primary.node(), s.stallCapture()
		s.exec("INSERT INTO orders VALUES(1)")
		testenv.Must(t, n.confirmer.SyncUnlogged(t.Context(), n.roles.Session(), "app"))
		s.addHost(Config{})
		s.addHost(Config{})
		if s.pass(10 * time.Second); !n.cluster.SoleVoter() {
			s.fail("a host votes although it lacks a confirmed commit")
		}
		resume()
		if s.pass(10 * time.Second); len(n.cluster.Voters()) != 3 {
			s.fail("the voters are %v after the log has caught up", n.cluster.Voters())
		}
	})
}

func TestFileThatIsBeingCopiedFailsNoWrite(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"delete", "wal"} {
		virtualtest.RunSub(t, mode, func(t *testing.T) {
			s := openIdleShop(t, proxy.Rules{}, nil)
			source := filepath.Join(t.TempDir(), "source.db")
			dbtest.SQLite(t, source, fmt.Sprintf("PRAGMA journal_mode=%s; CREATE TABLE t AS SELECT randomblob(50000)", mode))
			content, err := os.ReadFile(source)
			testenv.Must(t, err)
			target, err := os.Create(s.primary.path("moved"))
			testenv.Must(t, err)
			t.Cleanup(func() { _ = target.Close() }) // an earlier close would drop the node's locks
			copied := 0
			for _, end := range []int{50, 3000, 20_000, len(content) - 4096, len(content)} {
				s.wantWithin(0, time.Second, http.StatusOK, s.sendAround(func() {
					_, err := target.Write(content[copied:end])
					testenv.Must(t, err)
				}, "POST /order?takes=50ms")[0])
				copied = end
			}
			if state := s.primary.node().databases.Known("moved").Progress.State(); state != api.StatePrimary {
				s.fail("the complete file has the state %s, although a write that overlapped its end is confirmed", state)
			}
		})
	}
}
