package daemon

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/proxy"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// TestPlannedLives draws lives in which nothing crashes. An operator stops, starts, joins, removes and switches over
// one to five hosts under load. Hosts may stay off or lag, the application may be slow, and the store may hang. It
// takes the flags of [TestRandomLives], makes that test's safety checks, and also checks that:
//   - no accepted commit is lost, unless its node exited with an error;
//   - after all nodes have exited without an error, a restore has the last commit;
//   - a node exits with an error only if something kept it from delivering its commits;
//   - while a quorum keeps running, writes pause for at most a second, and no stopping node is promoted;
//   - a node with nothing left to deliver exits within two leases.
func TestPlannedLives(t *testing.T) {
	t.Parallel()
	count := testenv.ByTier[uint64](2, 12, 200)
	if *lifeCount > 0 {
		count = *lifeCount
	}
	for seed := *lifeSeed; seed < *lifeSeed+count; seed++ {
		virtualtest.RunSub(t, fmt.Sprint("seed=", seed), func(t *testing.T) { livePlanned(t, seed) })
	}
}

// In this life, a node becomes primary of two voters as it begins to stop, and then demotes the other one.
func TestStoppingPrimaryBecomesTheSoleVoter(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	virtualtest.Run(t, func(t *testing.T) { livePlanned(t, 20563) })
}

func livePlanned(t *testing.T, seed uint64) {
	r := rand.New(rand.NewPCG(seed, 77))
	l := newPlannedLife(t, r, draw[time.Duration](r, 1, 1, 2, 5)*time.Millisecond)
	l.examine(seed)
	l.live()
}

const (
	applicationAddress = "127.0.3.1:3000"
	archiveTime        = time.Second      // for the requests with which a new primary starts to archive
	downloadTime       = 3 * time.Second  // as long as a stopping proxy waits
	holdTime           = 10 * time.Second // the default of --proxy-hold
	defaultMaxLag      = 10 * time.Second // of --max-lag
	settleTime         = time.Second      // for a follower that has a commit to learn that it is current
)

// plannedLife is a life without failures. It has an archive.
type plannedLife struct {
	*randomLife
	lease   time.Duration
	runs    map[*lifeHost]*plannedRun // each host's latest
	lagging sync.Map                  // by node ID, the time until which no node sends it commits

	storeHangs bool
	endTxn     func() // rolls back the open transaction; may be nil
	txnUntil   time.Time
	hindered   time.Time // when something last kept commits from a quorum or the archive

	written   *lifeCommit // the last commit of app
	writtenAt time.Time   // zero if no quorum has been running ever since
	promoted  *role.Session
	excused   map[*lifeCommit]bool // the commits of nodes that exited with an error
}

// plannedRun is the oracle's record of one process.
type plannedRun struct {
	*lifeProcess
	filtered  bool      // the node honors plannedLife.lagging
	since     time.Time // when it began to keep up with a primary; zero if it does not
	signalled time.Time
	slow      bool        // its proxy has a request to finish
	held      bool        // that request waits for a primary, because this process has no recent replica
	covered   *lifeCommit // for a sole voter, whose files stay writable, the last commit before the signal
	powerOff  bool        // the host is silent after the exit
	exited    bool

	lastAtSignal *lifeCommit // becomes covered if the node is left as the sole voter while it stops
}

func newPlannedLife(t *testing.T, r *rand.Rand, roundTrip time.Duration) *plannedLife {
	l := &plannedLife{randomLife: &randomLife{life: newLife(t, roundTrip), rand: r},
		runs: map[*lifeHost]*plannedRun{}, excused: map[*lifeCommit]bool{}}
	l.afterStep, l.abortTime = l.observe, 30*time.Second
	l.base.Proxies = []proxy.Route{{Listen: ":8080", Target: applicationAddress}}
	listener, err := l.net.Start("127.0.3.1").Listen(t.Context(), net.ListenConfig{}, applicationAddress)
	testenv.Must(t, err)
	server := &http.Server{Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		backoff.Sleep(r.Context(), downloadTime)
	})}
	go server.Serve(listener)
	t.Cleanup(func() { server.Close(); l.closeTransaction() })
	return l
}

func (l *plannedLife) live() {
	l.base.Timing = draw(l.rand, "auto", "auto", "lan", "wan")
	size := draw(l.rand, 1, 2, 2, 3, 3, 3, 3, 4, 5, 5)
	l.useArchive(size == 2 && l.chance(75))
	l.note("round trip %v, timing %s", l.roundTrip, l.base.Timing)
	l.addHost(Config{Priority: l.rand.IntN(3)})
	if l.repair(); l.chance(25) {
		l.create()
	}
	for len(l.hosts) < size {
		if len(l.hosts) == 2 && !l.hosts[1].cfg.Nonvoter && l.chance(20) {
			l.addHost(Config{Witness: true})
		} else {
			l.join()
		}
	}
	l.repair()
	l.pass(time.Second)
	for range 2 + l.rand.IntN(5) {
		draw(l.rand, l.stopOne, l.stopOne, l.stopPrimary, l.stopPrimaryLast, l.restartOne, l.startOne, l.startLagging, l.join,
			l.remove, l.switchover, l.switchover, l.toggleStore, l.openTransaction)()
		l.gap()
	}
	if l.chance(60) {
		l.stopAll()
		l.startInTurn()
	}
	l.finish()
}

// gap waits between no time and a few leases. The shortest gaps hit the steps of a handover.
func (l *plannedLife) gap() {
	if l.chance(30) {
		time.Sleep(time.Duration(l.rand.IntN(12)) * l.roundTrip)
		return
	}
	l.pass(draw(l.rand, lifeStep, 3*lifeStep, l.lease/2, l.lease, l.lease, 3*l.lease))
}

// finish ends all hindrances, starts every member, and looks for lost commits.
func (l *plannedLife) finish() {
	l.storeHangs = false
	l.lagging.Clear()
	l.closeTransaction()
	l.settle()
	l.audit()
	for _, d := range l.databases {
		for _, c := range d.commits {
			if !d.last().includes(c) && !l.excused[c] {
				l.fail("commit %d of %s is lost, although %s reported no error", c.id, d.name, c.host)
			}
		}
	}
}

func (l *plannedLife) stopOne() { l.stop(draw(l.rand, l.where((*lifeHost).running)...)) }

func (l *plannedLife) stopPrimary() { l.stop(l.primary) }

// stopPrimaryLast stops the primary while another host is off or lags.
func (l *plannedLife) stopPrimaryLast() {
	if h := l.follower(); h != nil && l.chance(50) {
		l.stop(h)
		l.run(h).powerOff = true
		h.awaitExit()
	} else {
		l.startLagging()
	}
	l.gap()
	l.stopPrimary()
}

// follower returns a member other than the primary, most often the preferred one, or nil.
func (l *plannedLife) follower() *lifeHost {
	all := l.where(func(h *lifeHost) bool { return h != l.primary && h.id != "" && !h.leaving })
	if len(all) > 0 && l.chance(50) {
		return slices.MaxFunc(all, func(a, b *lifeHost) int { return a.cfg.Priority - b.cfg.Priority })
	}
	return draw(l.rand, all...)
}

// stop signals a node, whose host may then be switched off.
func (l *plannedLife) stop(h *lifeHost) {
	if h == nil || !h.running() {
		return
	}
	run := l.run(h)
	if run.slow = l.chance(20) && h.node() != nil && !h.cfg.Witness; run.slow {
		primaryStays := l.primary != nil && l.primary.running()
		run.held = !primaryStays && !l.mustServeReads(run)
		l.download(h)
	}
	if n := h.node(); n != nil && n.cluster.SoleVoter() || slices.Equal(l.voters, []string{h.id}) {
		run.covered = l.databases[0].last()
	}
	run.lastAtSignal = l.databases[0].last()
	run.signalled, run.powerOff = time.Now(), l.chance(50)
	h.terminate()
}

// download starts a slow request through a host's proxy.
func (l *plannedLife) download(h *lifeHost) {
	l.note("download from %s", h)
	client := virtualtest.HTTPClient(l.t)
	l.background(func(ctx context.Context) {
		request, _ := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+h.ip+":8080/", nil) // the URL is valid
		if response, err := client.Do(request); err == nil {
			response.Body.Close()
		}
	})
	time.Sleep(10 * time.Millisecond)
}

func (l *plannedLife) restartOne() {
	if h := l.victim(); h != nil && !h.leaving {
		l.stop(h)
		h.start()
	}
}

func (l *plannedLife) stopped() *lifeHost {
	return draw(l.rand, l.where(func(h *lifeHost) bool { return !h.running() && !h.leaving })...)
}

func (l *plannedLife) startOne() {
	if h := l.stopped(); h != nil {
		h.start()
	}
}

// startLagging restarts a follower, which then receives no commits for a while.
func (l *plannedLife) startLagging() {
	h := l.follower()
	if h == nil {
		return
	}
	l.stop(h)
	h.awaitExit()
	lag := draw[time.Duration](l.rand, 3, 8, 15) * time.Second
	l.note("%s lags for %v", h, lag)
	l.lagging.Store(h.id, time.Now().Add(lag))
	h.start()
}

func (l *plannedLife) lags(id string) bool {
	until, ok := l.lagging.Load(id)
	return ok && time.Now().Before(until.(time.Time))
}

// filter makes a node refuse to send commits to lagging nodes.
func (l *plannedLife) filter(n *Node) {
	for protocol, serve := range map[string]func(net.Conn, string){
		role.ProtocolNATS: n.stream.Serve,
		role.ProtocolPull: func(conn net.Conn, from string) { _ = n.pulls.Serve(context.Background(), conn, from) },
	} {
		n.cluster.Handle(protocol, func(conn net.Conn, from string) {
			if l.lags(from) {
				conn.Close()
			} else {
				serve(conn, from)
			}
		})
	}
}

func (l *plannedLife) toggleStore() {
	l.storeHangs = !l.storeHangs
	l.note("the store hangs: %v", l.storeHangs)
	if l.net.Heal(); l.storeHangs {
		for host := 1; host <= 16; host++ {
			l.net.Cut(fmt.Sprint("127.0.1.", host), storeIP)
		}
	}
}

// openTransaction keeps a tenant's database on the primary locked for some seconds.
func (l *plannedLife) openTransaction() {
	if len(l.databases) == 1 || !l.databases[1].live() || !l.hasPrimary() || l.endTxn != nil {
		return
	}
	db := l.connect(l.primary.path(l.databases[1].name), "rw")
	db.SetMaxOpenConns(1)
	_, err := db.Exec("BEGIN IMMEDIATE")
	l.endTxn, l.txnUntil = func() { db.Close() }, time.Now().Add(draw[time.Duration](l.rand, 3, 7, 12)*time.Second)
	l.note("open a transaction on %s for %v: %v", l.primary, time.Until(l.txnUntil), err)
}

func (l *plannedLife) closeTransaction() {
	if l.endTxn != nil {
		l.endTxn()
		l.endTxn = nil
	}
}

// startInTurn starts the hosts in any order. A gap may be long enough for an election without the last primary.
func (l *plannedLife) startInTurn() {
	for h := l.stopped(); h != nil; h = l.stopped() {
		h.start()
		l.pass(draw[time.Duration](l.rand, 0, 1, 8) * time.Second)
	}
}

// stopAll stops the hosts in any order, together or one by one, and checks the archive.
func (l *plannedLife) stopAll() {
	hosts, together := l.where((*lifeHost).running), l.chance(50)
	l.rand.Shuffle(len(hosts), func(i, j int) { hosts[i], hosts[j] = hosts[j], hosts[i] })
	for _, h := range hosts {
		if l.stop(h); together {
			time.Sleep(time.Duration(l.rand.IntN(6)) * l.roundTrip)
		} else {
			l.gap()
		}
	}
	app := l.databases[0]
	for _, h := range l.hosts {
		if h.removed && h.running() { // it may have missed its notice, and no member is left to tell it
			h.terminate()
		}
		h.awaitExit()
	}
	want := app.last()
	for _, run := range l.runs {
		if run.err != nil {
			return
		}
		if run.covered != nil && run.host == want.host {
			want = run.covered
		}
	}
	if archived := l.checkArchive(app); !l.excused[want] && !archived.includes(want) {
		l.fail("all nodes exited without an error, but the archive lacks commit %d", want.id)
	}
}
