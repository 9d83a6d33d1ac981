package daemon

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/feature"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/proxy"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// witnessShop is an idle shop with two hosts and a witness. The first host starts as primary.
type witnessShop struct {
	*shop
	first, standby, witness *lifeHost
	orders                  []*shopVisit
}

const (
	// untilStuck outlasts the time after which a database counts as stuck.
	untilStuck = 11 * time.Second
	// failoverTime outlasts a failover, and an election's limited waits.
	failoverTime = 15 * time.Second
)

func openWitnessShop(t *testing.T, rules proxy.Rules, further ...Config) *witnessShop {
	s := openIdleShop(t, rules, slices.Concat(aWitness, further), func(l *life) { l.roundTrip = 20 * time.Millisecond })
	return &witnessShop{shop: s, first: s.hosts[0], standby: s.hosts[1], witness: s.hosts[2]}
}

// order sends an order to the primary.
func (s *witnessShop) order() *shopVisit {
	s.orders = append(s.orders, s.send(s.primary, "POST /order"))
	return s.orders[len(s.orders)-1]
}

func (s *witnessShop) wantPromptOrder() {
	s.t.Helper()
	s.wantWithin(0, 500*time.Millisecond, http.StatusOK, s.order())
}

func hasEnded(v *shopVisit) bool {
	select {
	case <-v.done:
		return true
	default:
		return false
	}
}

func isConfirmed(v *shopVisit) bool { return hasEnded(v) && v.status == http.StatusOK }

// wantUnconfirmed checks that an order does not succeed for the given time.
func (s *witnessShop) wantUnconfirmed(d time.Duration) {
	s.t.Helper()
	order := s.order()
	if s.pass(d); isConfirmed(order) {
		s.fail("%s is confirmed", order.name)
	}
}

// stickStandby commits an import that the standby needs 40 s to receive.
func (s *witnessShop) stickStandby() {
	s.net.Throttle(s.first.ip, s.standby.ip, 10_000)
	s.exec("INSERT INTO orders VALUES(randomblob(400000))")
}

// speedUp ends the throttling, except for the bytes that are on their way.
func (s *witnessShop) speedUp() { s.net.Throttle(s.first.ip, s.standby.ip, 0) }

// confirmAlone confirms an order while the standby is stuck.
func (s *witnessShop) confirmAlone() {
	s.t.Helper()
	s.stickStandby()
	s.pass(untilStuck)
	if s.wantPromptOrder(); !recordStands(s.first) {
		s.fail("an order is confirmed without the record")
	}
}

func recordStands(h *lifeHost) bool { return len(h.node().cluster.State().OneCopyHolders()) > 0 }

func (s *witnessShop) awaitClearing() {
	s.t.Helper()
	s.await("the record is cleared", func() bool { return s.primary != nil && !recordStands(s.primary) })
}

// wantNoTakeover checks that the standby waits for the first host.
func (s *witnessShop) wantNoTakeover() {
	s.t.Helper()
	if s.pass(failoverTime); s.primary != nil || !awaitsLastPrimary(s.standby) {
		s.fail("the standby does not wait, and the primary is %v", s.primary)
	}
}

// wantConfirmedOrders checks that the primary has all orders that have succeeded.
func (s *witnessShop) wantConfirmedOrders() {
	s.t.Helper()
	s.step() // notices a crash of the primary
	s.await("a primary", func() bool { return s.primary != nil && s.primary.node().roles.Opened() })
	confirmed, stored := 0, 0
	for _, order := range s.orders {
		if isConfirmed(order) {
			confirmed++
		}
	}
	db := s.connect(s.primary.path("app"), "rw")
	defer db.Close()
	testenv.Must(s.t, db.QueryRow("SELECT count(*) FROM orders WHERE v = 1").Scan(&stored))
	if stored < confirmed {
		s.fail("%s has %d of %d confirmed orders", s.primary, stored, confirmed)
	}
}

// wantRemovalAdvice checks that a host's status names the record and the way out.
func (s *witnessShop) wantRemovalAdvice(h *lifeHost) {
	s.t.Helper()
	advises := func(f api.Finding) bool {
		return strings.HasPrefix(f.Message, "n2 cannot take over") && strings.Contains(f.Remedy, "lsnode remove n1")
	}
	if found := s.problems(h); !slices.ContainsFunc(found, advises) {
		s.fail("%s reports %+v", h, found)
	}
}

func (s *witnessShop) remove(on, h *lifeHost) {
	var err error
	h.leaving = true
	s.await("the removal", s.background(func(ctx context.Context) { err = on.node().Remove(ctx, h.cfg.Name) }))
	testenv.Must(s.t, err)
}

func TestStuckStandbyFailsNoWriteAndTakesOverOnlyAfterCatchingUp(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	virtualtest.Run(t, func(t *testing.T) {
		s := openWitnessShop(t, proxy.Rules{})
		for range 2 {
			s.stickStandby()
			s.wantWithin(5*time.Second, untilStuck+time.Second, http.StatusOK, s.order())
			s.wantPromptOrder()
			var err error
			s.await("a sync", s.background(func(ctx context.Context) { _, err = s.first.node().Sync(ctx, "app") }))
			if err == nil {
				s.fail("a sync has succeeded with one copy")
			}
			s.wantRemovalAdvice(s.witness)
			if mayFail := s.witness.node().Status(t.Context()).Voters.MayFail; mayFail != 0 {
				s.fail("%d hosts may fail", mayFail)
			}
			s.speedUp()
			s.awaitClearing()
			s.awaitProblems()
		}
		s.first.crash(true)
		s.wantConfirmedOrders()
	})
}

// Without a witness, these requests would skip the stalled database.
func TestStalledDatabaseAmongSeveralIsConfirmedWithTheRecord(t *testing.T) {
	t.Parallel()
	for name, request := range map[string]func(*witnessShop) *shopVisit{
		"link": func(s *witnessShop) *shopVisit {
			return s.sendAround(func() { s.commitUnsynced("tenant") }, "GET /page?takes=100ms")[0]
		},
		"retry": func(s *witnessShop) *shopVisit { return s.send(s.primary, "POST /page") },
	} {
		virtualtest.RunSub(t, name, func(t *testing.T) {
			s := openWitnessShop(t, proxy.Rules{})
			s.addTenant()
			s.stallTenantOn(s.standby)
			term := s.first.node().roles.Session()
			s.await("the tenant stalls", func() bool { return s.first.node().roles.Stalled(term, "tenant") })
			s.wantWithin(0, time.Second, http.StatusOK, request(s))
			if !recordStands(s.first) {
				s.fail("the request is confirmed without the record")
			}
		})
	}
}

// The standby renews the primary's lease before the failure, so only the record makes it wait.
func TestStandbyThatLacksConfirmedWritesWaitsForThePrimary(t *testing.T) {
	t.Parallel()
	returns := func(s *witnessShop) {
		s.stickStandby()
		s.want(http.StatusOK, s.order())
		s.standby.start()
		s.pass(5 * time.Second)
		s.first.crash(true)
	}
	for name, happen := range map[string]func(*witnessShop){
		"down":     func(s *witnessShop) { s.standby.crash(true); returns(s) },
		"stopping": func(s *witnessShop) { s.standby.terminate(); returns(s) },
		"stuck":    func(s *witnessShop) { s.confirmAlone(); s.pass(time.Second); s.first.crash(true) },
		"isolated primary": func(s *witnessShop) {
			s.confirmAlone()
			s.isolate()
			s.wantPromptOrder()
		},
		"restarted primary": func(s *witnessShop) {
			s.confirmAlone()
			s.first.crash(false)
			s.first.start()
			s.wantConfirmedOrders()
			s.pass(5 * time.Second)
			s.first.crash(true)
		},
	} {
		virtualtest.RunSub(t, name, func(t *testing.T) {
			if name != "stuck" {
				testenv.Extended(t, "runs a long scenario")
			}
			s := openWitnessShop(t, proxy.Rules{})
			happen(s)
			s.wantNoTakeover()
			s.wantRemovalAdvice(s.witness)
			if s.net.Heal(); !s.first.running() {
				s.first.start()
			}
			if s.wantConfirmedOrders(); s.primary != s.first { // the standby would need long to fetch the import
				s.fail("the primary is %s", s.primary)
			}
			s.speedUp()
			s.awaitClearing()
		})
	}
}

func TestStandbyFetchesConfirmedWritesFromAHostThatDeclines(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	virtualtest.Run(t, func(t *testing.T) {
		s := openWitnessShop(t, proxy.Rules{})
		s.confirmAlone()
		s.first.crash(true)
		s.wantNoTakeover()
		s.speedUp()
		s.first.cfg.NoPromote = true
		s.first.start()
		s.wantConfirmedOrders()
		s.awaitClearing()
	})
}

func TestRemovalEndsTheRecord(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	t.Parallel()
	for name, lose := range map[string]func(*witnessShop){
		"of the primary": func(s *witnessShop) { s.first.crash(true); s.wantNoTakeover(); s.remove(s.witness, s.first) },
		"of the standby": func(s *witnessShop) { s.standby.crash(true); s.remove(s.first, s.standby); s.wantConfirmedOrders() },
	} {
		virtualtest.RunSub(t, name, func(t *testing.T) {
			s := openWitnessShop(t, proxy.Rules{})
			s.confirmAlone()
			lose(s)
			s.awaitClearing()
			s.want(http.StatusOK, s.order())
			s.awaitClearing()
		})
	}
}

func TestSwitchoverKeepsWritesThatHadOneCopy(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	virtualtest.Run(t, func(t *testing.T) {
		s := openWitnessShop(t, proxy.Rules{})
		s.confirmAlone()
		if s.switchOver(s.first, "n2") == nil {
			s.fail("a switchover to the stuck standby has succeeded")
		}
		s.wantPromptOrder()
		s.speedUp()
		s.await("a switchover", func() bool { s.order(); return s.switchOver(s.first, "n2") == nil })
		s.want(http.StatusOK, s.orders...)
		s.wantConfirmedOrders()
		s.awaitClearing()
	})
}

func TestCleanStopOfEitherHostStallsNoWrite(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := openWitnessShop(t, proxy.Rules{})
		for _, h := range []*lifeHost{s.standby, s.first} {
			h.terminate()
			h.awaitExit()
			s.wantConfirmedOrders()
			for range 10 { // until the host counts as silent, and its announcement has expired
				s.wantPromptOrder()
				s.pass(time.Second)
			}
			h.start()
			s.awaitClearing()
			s.awaitProblems()
		}
	})
}

func TestStandbyThatRestartsQuicklyGetsEveryWriteAgain(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := openWitnessShop(t, proxy.Rules{})
		s.standby.terminate()
		s.standby.start()
		s.await("the standby is back", func() bool { return s.first.node().CaughtUp(s.standby.id) })
		if s.wantPromptOrder(); s.first.node().cluster.State().OneCopy != nil {
			s.fail("the order was confirmed with one copy")
		}
	})
}

func TestStuckStandbyConfirmsNothingWithoutTheRecord(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	t.Parallel()
	for name, c := range map[string]struct {
		rules   proxy.Rules
		trouble func(*witnessShop)
	}{
		"explicit --proxy-sync": {proxy.Rules{Sync: true}, func(*witnessShop) {}},
		"isolated primary":      {proxy.Rules{}, func(s *witnessShop) { s.isolate() }},
	} {
		virtualtest.RunSub(t, name, func(t *testing.T) {
			s := openWitnessShop(t, c.rules)
			s.stickStandby()
			s.pass(untilStuck)
			c.trouble(s)
			if s.wantUnconfirmed(failoverTime); s.witness.node().cluster.State().OneCopy != nil {
				s.fail("the record was set")
			}
		})
	}
}

// An old member would exit on the command that sets the record, and without the record a failover could lose the write.
// A read replica that is down counts with its recorded level.
func TestNothingIsConfirmedWithOneCopyBesideAnOldMember(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	virtualtest.Run(t, func(t *testing.T) {
		s := openWitnessShop(t, proxy.Rules{}, Config{Nonvoter: true})
		old := s.hosts[3]
		old.crash(true)
		s.pass(time.Second)
		s.first.node().cluster.RecordFeatureLevel(old.id, feature.TrueResponses-1)
		s.stickStandby()
		s.wantUnconfirmed(failoverTime)
		s.standby.crash(true)
		if s.wantUnconfirmed(failoverTime); s.first.node().cluster.State().OneCopy != nil {
			s.fail("the record was set")
		}
		if s.want(http.StatusServiceUnavailable, s.order()); slices.ContainsFunc(s.orders, isConfirmed) {
			s.fail("an order is confirmed with one copy")
		}
		old.start()
		s.await("the upgrade", func() bool { return s.first.node().cluster.FeatureLevel(old.id) == feature.Current })
		if s.wantPromptOrder(); !recordStands(s.first) {
			s.fail("the record is not set after the upgrade")
		}
	})
}

func TestDeletedTenantDoesNotKeepTheRecord(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	virtualtest.Run(t, func(t *testing.T) {
		s := openWitnessShop(t, proxy.Rules{})
		s.addTenant()
		s.standby.crash(true)
		s.want(http.StatusOK, s.sendAround(func() { s.commitUnsynced("tenant") }, "POST /page?takes=1s")...)
		if s.pass(time.Second); !recordStands(s.first) {
			s.fail("the record is not set")
		}
		var err error
		s.await("the deletion", s.background(func(ctx context.Context) { _, err = s.first.node().registrar.Delete(ctx, "tenant") }))
		testenv.Must(t, err)
		s.awaitClearing()
	})
}

// recordSteps names the steps of an order with one copy, from the setting of the record to its clearing.
var recordSteps = []string{"sent", "set proposed", "set replicated", "set applied", "confirmed",
	"caught up", "clearing proposed", "clearing replicated", "clearing applied"}

// runUntil confirms an order with one copy and lets the standby catch up, but stops right after one of the recordSteps.
func (s *witnessShop) runUntil(last string) {
	s.stickStandby()
	s.pass(untilStuck)
	first, order := s.first.node(), s.order()
	index := first.cluster.Raft.LastIndex()
	logs := func(h *lifeHost, entries uint64) func() bool {
		return func() bool { return h.node().cluster.Raft.LastIndex() >= index+entries }
	}
	for i, happened := range []func() bool{
		func() bool { return true }, logs(s.first, 1), logs(s.witness, 1),
		func() bool { return recordStands(s.first) }, func() bool { return hasEnded(order) },
		func() bool { return s.standby.node().shared.TXLog.Last("app") == first.shared.TXLog.Last("app") },
		logs(s.first, 2), logs(s.witness, 2), func() bool { return !recordStands(s.first) },
	} {
		if recordSteps[i] == "caught up" {
			s.speedUp()
		}
		if !happened() && !s.catch(s.patience(), happened) {
			s.fail("the step %q does not happen", recordSteps[i])
		}
		if recordSteps[i] == last {
			return
		}
	}
}

func TestCrashAtEachStepOfTheRecordLosesNoConfirmedWrite(t *testing.T) {
	testenv.Extended(t, "runs many scenarios")
	t.Parallel()
	// Whether the standby takes over from a dead primary. At the other steps, that depends on the messages in flight.
	takesOver := map[string]bool{"sent": true, "set applied": false, "confirmed": false, "clearing applied": true}
	for _, step := range recordSteps {
		groups := [][]int{{0}, {0, 1, 2}}
		if strings.HasSuffix(step, "proposed") { // the command then needs the remaining voter
			groups = append(groups, []int{1}, []int{2})
		}
		for _, victims := range groups {
			virtualtest.RunSub(t, fmt.Sprint(step, victims), func(t *testing.T) {
				s := openWitnessShop(t, proxy.Rules{})
				s.runUntil(step)
				for _, i := range victims {
					s.hosts[i].crash(true)
				}
				if len(victims) > 1 {
					s.standby.start()
					s.witness.start()
				}
				s.pass(failoverTime)
				if want, known := takesOver[step]; known && slices.Equal(victims, []int{0}) && want != (s.primary != nil) {
					s.fail("the primary is %v", s.primary)
				}
				if s.primary != nil {
					s.wantConfirmedOrders()
				}
				s.speedUp()
				s.readOnly = false
				s.repair()
				s.wantConfirmedOrders()
				s.awaitClearing()
			})
		}
	}
}
