package daemon

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/cluster/archivevoter"
	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/internal/sys/retained"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

const (
	lifeStep    = 100 * time.Millisecond // how often the leases are checked
	stepsPerUse = 5                      // steps between the applications' transactions
	maxEpochs   = 8                      // epochs that one recovery may use
)

// life is a cluster of complete nodes in virtual time, with applications and an oracle. Time passes only in its step
// and catch methods, which check the safety invariants. Only the test's goroutine uses it.
type life struct {
	t         *testing.T
	net       *virtualtest.Network
	dir       string
	base      Config        // the settings that all hosts share
	roundTrip time.Duration // between the most distant hosts
	archive   *store.Memory // may be nil
	second    *store.Memory // the store of base.ArchiveAlso; may be nil
	hosts     []*lifeHost
	databases []*lifeDatabase
	readOnly  bool // the applications do not write
	requests  sync.WaitGroup
	afterStep func()        // may be nil
	abortTime time.Duration // how long a failed upload takes to clean up, whatever its context
	// lostRequests counts the requests to the archive that wait for their timeout, which can outlast an outage.
	lostRequests atomic.Int32
	uploadTime   time.Duration // how long the store takes for an upload

	examiner    *examiner // may be nil
	storeBroken bool      // the store has an injected fault
	strayFiles  bool      // a host may have a file that is no replica

	began    time.Time
	steps    int
	rejected int           // transactions that no host accepted
	epoch    uint64        // the highest that any node has seen
	primary  *lifeHost     // nil while no node has a lease
	term     *role.Session // of the latest primary
	voters   []string      // as the latest primary knew them
	points   restorePoints
	schedule []string
	log      lifeLog
}

type lifeLog struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (b *lifeLog) Write(line []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(line)
}

func newLife(t *testing.T, roundTrip time.Duration) *life {
	l := &life{t: t, net: virtualtest.NetworkOf(t), dir: virtualtest.TempDir(t), roundTrip: roundTrip, began: time.Now(),
		base: Config{Token: secure.NewToken().Reveal(), Embedded: true, LogBytes: 16 << 20}}
	t.Cleanup(func() { // runs after the nodes have exited
		testenv.Must(t, os.RemoveAll(l.dir))
		retained.CloseDeleted()
		if open := openFiles(l.dir + "/"); len(open) > 0 {
			t.Errorf("leaked file descriptors: %q", open)
		}
	})
	t.Cleanup(func() {
		if t.Failed() {
			l.report()
		}
		for _, h := range l.hosts {
			if p := h.process; p != nil {
				p.abort(false)
				defer func() { <-p.exit }()
			}
		}
		l.requests.Wait()
	})
	return l
}

// openFiles returns the paths with a prefix that this process has open, including deleted files.
func openFiles(prefix string) (paths []string) {
	links, _ := filepath.Glob("/proc/self/fd/*") // the pattern is valid
	for _, link := range links {
		if path, err := os.Readlink(link); err == nil && strings.HasPrefix(path, prefix) {
			paths = append(paths, path)
		}
	}
	return paths
}

// report prints what is needed to understand a failure, which the same seed may not repeat.
func (l *life) report() {
	for _, h := range l.hosts {
		if n := h.node(); n != nil {
			status, _ := json.Marshal(n.Status(context.Background()))
			fmt.Fprintf(&l.log, "status of %s: %s\n", h, status)
		}
	}
	l.log.mu.Lock()
	defer l.log.mu.Unlock()
	l.t.Logf("schedule:\n%s\nlogs:\n%s", strings.Join(l.schedule, "\n"), &l.log.text)
}

func (l *life) logger(w io.Writer) *slog.Logger {
	options := &slog.HandlerOptions{ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.TimeKey && a.Value.Kind() == slog.KindTime {
			a.Value = slog.StringValue(l.clock())
		}
		return a
	}}
	if os.Getenv("LSNODE_DEBUG") != "" {
		options.Level = slog.LevelDebug
	}
	return slog.New(slog.NewTextHandler(w, options))
}

func (l *life) clock() string { return fmt.Sprintf("%.3f", time.Since(l.began).Seconds()) }

// note adds a line to the schedule and to the logs.
func (l *life) note(format string, args ...any) {
	line := l.clock() + " " + fmt.Sprintf(format, args...)
	l.schedule = append(l.schedule, line)
	fmt.Fprintln(&l.log, "====", line)
}

func (l *life) fail(format string, args ...any) {
	l.t.Helper()
	l.t.Fatalf("at %s: %s", l.clock(), fmt.Sprintf(format, args...))
}

// useArchive gives the cluster an archive. Call it before adding hosts.
func (l *life) useArchive(votes bool) {
	l.note("archive, votes: %v", votes)
	l.archive, l.base.Archive, l.base.ArchiveVotes = store.NewMemory(nil), "file://"+l.dir+"/archive", &votes
}

// addHost starts a host with the role settings of flags. The first host creates the database app.
func (l *life) addHost(flags Config) *lifeHost {
	h := l.prepareHost(flags)
	h.start()
	return h
}

// prepareHost is like addHost, but does not start the node.
func (l *life) prepareHost(flags Config) *lifeHost {
	number := len(l.hosts) + 1
	h := &lifeHost{life: l, cfg: l.base, ip: fmt.Sprint("127.0.1.", number), dir: filepath.Join(l.dir, fmt.Sprint(number))}
	h.disk = mountDisk(l.t, h.dir)
	c := &h.cfg
	c.Name, c.Listen, c.HTTP, c.DataDir = fmt.Sprint("n", number), h.ip+":7400", h.ip+":7480", filepath.Join(h.dir, "data")
	c.NoPromote, c.Witness, c.Nonvoter, c.Priority = flags.NoPromote, flags.Witness, flags.Nonvoter, flags.Priority
	l.note("%s: no-promote %v, witness %v, read replica %v, priority %d", h, c.NoPromote, c.Witness, c.Nonvoter, c.Priority)
	if c.Witness {
		c.Archive, c.ArchiveVotes, c.Proxies = "", nil, nil
	} else {
		c.DBDir = filepath.Join(h.dir, "db")
		c.Databases = []Database{{Path: h.path("app")}}
		testenv.Must(l.t, os.MkdirAll(c.DBDir, 0o755))
	}
	for _, other := range l.hosts {
		c.Peers = append(c.Peers, other.cfg.Listen)
		l.net.SetRoundTrip(h.ip, other.ip, l.roundTrip)
	}
	if l.hosts = append(l.hosts, h); number == 1 {
		l.createDatabase(h, "app")
	}
	return h
}

// members returns the hosts that the operator has not removed.
func (l *life) members() []*lifeHost { return l.where(func(*lifeHost) bool { return true }) }

func (l *life) where(ok func(*lifeHost) bool) []*lifeHost {
	return slices.DeleteFunc(slices.Clone(l.hosts), func(h *lifeHost) bool { return h.removed || !ok(h) })
}

// background makes a client's request while time passes. The result reports whether the request has ended.
func (l *life) background(request func(context.Context)) (ended func() bool) {
	ctx, cancel := context.WithTimeout(l.t.Context(), l.patience()/3)
	done := make(chan bool, 1)
	l.requests.Go(func() {
		defer cancel()
		request(ctx)
		done <- true
	})
	return func() bool { return len(done) > 0 }
}

func (l *life) step() {
	time.Sleep(lifeStep)
	l.endStep()
}

// endStep checks the invariants and lets the applications work.
func (l *life) endStep() {
	synctest.Wait()
	for _, h := range l.hosts {
		h.reap()
	}
	l.checkLeases()
	if l.examiner != nil {
		l.examiner.step()
	}
	if l.afterStep != nil {
		defer l.afterStep()
	}
	if l.steps++; l.steps%stepsPerUse != 0 {
		return
	}
	for _, d := range l.databases {
		if d.live() {
			l.useEverywhere(d)
		} else if !d.doomed && l.primary != nil {
			l.sync(d, d.commits[0], l.primary.node())
		}
	}
}

func (l *life) pass(d time.Duration) {
	for range d / lifeStep {
		l.step()
	}
}

// catch lets time pass until a condition holds, and reports whether that happened within the limit. It checks the
// condition several times per round trip, so that a fault can strike between two messages.
func (l *life) catch(limit time.Duration, happened func() bool) bool {
	interval := min(l.roundTrip/4, lifeStep/4)
	for range limit / lifeStep {
		for range lifeStep / interval {
			time.Sleep(interval)
			if synctest.Wait(); happened() {
				return true
			}
		}
		l.endStep()
	}
	return false
}

// patience bounds every recovery.
func (l *life) patience() time.Duration { return 45*time.Second + 100*l.roundTrip }

func (l *life) await(what string, done func() bool) {
	l.t.Helper()
	for began := time.Now(); !done(); l.step() {
		if time.Since(began) > l.patience() {
			l.fail("not within %v: %s", l.patience(), what)
		}
	}
}

// checkLiveness waits for a write if the cluster must be able to accept one. In either case it limits the epochs.
func (l *life) checkLiveness() {
	app, epoch := l.databases[0], l.epoch
	checkEpochs := func() {
		if l.epoch > epoch+maxEpochs {
			l.fail("election storm: from epoch %d to %d", epoch, l.epoch)
		}
	}
	l.pass(4 * time.Second) // outlasts any lease from before the fault
	before := app.last()
	l.await("a connected majority accepts a write", func() bool {
		checkEpochs()
		return app.last() != before || !l.mustServe()
	})
	if app.last() == before {
		l.note("no majority can serve")
		l.pass(10 * time.Second)
		checkEpochs()
	}
	if l.archive != nil {
		l.checkArchive(app)
	}
}

// mustServe reports whether some group of voters has all that a primary needs.
func (l *life) mustServe() bool {
	voters := l.where(func(h *lifeHost) bool { return h.running() && slices.Contains(l.voters, h.id) })
	for subset := range 1 << len(voters) {
		var group []*lifeHost
		for i, h := range voters {
			if subset>>i&1 == 1 {
				group = append(group, h)
			}
		}
		if l.canServe(group) {
			return true
		}
	}
	return false
}

// canServe reports whether hosts are a connected majority with the data and a promotable node. The voters may have
// been changing, so the hosts must be a majority in each one's view.
func (l *life) canServe(group []*lifeHost) bool {
	reach := func(ip string) bool {
		return !slices.ContainsFunc(group, func(h *lifeHost) bool { return !l.net.Reaches(h.ip, ip) || !l.net.Reaches(ip, h.ip) })
	}
	in := func(id string) bool { return slices.ContainsFunc(group, func(h *lifeHost) bool { return h.id == id }) }
	views := [][]string{l.voters}
	for _, h := range group {
		if !reach(h.ip) {
			return false
		}
		if n := h.node(); n != nil {
			views = append(views, n.cluster.Voters())
			// After a restart, a majority that needs its witness waits for the last primary's commits.
			if last := n.cluster.Awaits(); last != "" && !in(last) && len(l.where(isWitness)) > 0 {
				return false
			}
		}
	}
	for _, voters := range views {
		archiveVotes := reach(storeIP) && (len(voters) <= 3 || l.canUseArchive(group))
		absent := slices.DeleteFunc(slices.Clone(voters), func(id string) bool { return in(id) || archivevoter.Is(id) && archiveVotes })
		if 2*len(absent) >= len(voters) {
			return false
		}
	}
	// A known limit: a voter rejects a candidate that became a voter while it was away. The new voter in turn rejects
	// candidates with a shorter Raft log.
	unknown := func(h *lifeHost) bool {
		return slices.ContainsFunc(views, func(voters []string) bool { return !slices.Contains(voters, h.id) })
	}
	electable := func(h *lifeHost) bool {
		return h.promotable() && !unknown(h) &&
			!slices.ContainsFunc(group, func(o *lifeHost) bool { return unknown(o) && o.lastIndex > h.lastIndex })
	}
	// Another: a file that is ahead of its log needs pages from the most advanced voter, which may have lost its file.
	fileLost := slices.ContainsFunc(group, func(h *lifeHost) bool { return !h.cfg.Witness && l.databases[0].seen[h] == nil })
	usable := func(h *lifeHost) bool { return l.hasData(h) && !(fileLost && (h.logCut || l.hasGap(h, group))) }
	return slices.ContainsFunc(group, electable) && slices.ContainsFunc(group, usable)
}

// canUseArchive reports whether a host of the group can win with the archive's vote while a third host replaces the
// archive. A known limit: the third host cannot request that vote, and the archive cannot send its Raft log. An
// original host must therefore be promotable and have the newest log.
func (l *life) canUseArchive(group []*lifeHost) bool {
	return slices.ContainsFunc(group, func(h *lifeHost) bool {
		ahead := func(o *lifeHost) bool { return o.lastIndex > h.lastIndex }
		saved, err := archivevoter.Load(h.cfg.DataDir)
		return err == nil && saved.ID != "" && h.promotable() && !slices.ContainsFunc(l.hosts, ahead)
	})
}

func isLeaving(h *lifeHost) bool { return h.leaving }
func isWitness(h *lifeHost) bool { return h.cfg.Witness }

// hasData reports whether a host has a file of app that no failover has made obsolete.
func (l *life) hasData(h *lifeHost) bool {
	app := l.databases[0]
	return app.seen[h] != nil && app.last().includes(app.seen[h])
}

// hasGap reports whether the hosts with newer commits of app than h all lack both a file and the commits that follow h's.
func (l *life) hasGap(h *lifeHost, group []*lifeHost) (gap bool) {
	name, n := l.databases[0].name, h.node()
	for _, other := range group {
		if o := other.node(); n != nil && o != nil && o.shared.TXLog.Last(name).TXID > n.shared.TXLog.Last(name).TXID {
			if gap = o.shared.TXLog.First(name).TXID > n.shared.TXLog.Last(name).TXID && l.databases[0].seen[other] == nil; !gap {
				break
			}
		}
	}
	return gap
}

// repair ends all faults, and waits until every member replicates and the voters are complete.
func (l *life) repair() {
	l.note("repair everything")
	l.net.Heal()
	epoch := l.epoch
	for _, h := range l.members() {
		l.await(h.cfg.Name+" serves", func() bool {
			for _, down := range l.where(func(h *lifeHost) bool { return h.process == nil }) {
				down.start()
			}
			return h.leaving || h.running() && h.node() != nil
		})
	}
	for _, d := range l.databases {
		if d == l.databases[0] {
			l.await("app is adopted", d.live)
		}
		next := len(d.commits)
		for _, h := range l.where(func(h *lifeHost) bool { return d.live() && !h.cfg.Witness && !h.leaving }) {
			l.await(fmt.Sprint(h, " has a new commit of ", d.name), func() bool { return d.seen[h] != nil && d.seen[h].id >= next })
		}
	}
	for _, h := range l.hosts {
		h.logCut = false
	}
	want := len(l.where(func(h *lifeHost) bool { return !h.cfg.Nonvoter && !h.leaving }))
	if want == 2 && l.archive != nil && *l.base.ArchiveVotes {
		want++
	}
	l.await("all voters", func() bool { return l.primary != nil && len(l.voters) >= want-1+want%2 })
	if l.epoch > epoch+maxEpochs {
		l.fail("election storm during the repair: from epoch %d to %d", epoch, l.epoch)
	}
}

// checkCalm checks that a healthy cluster accepts every write and holds no election.
func (l *life) checkCalm(d time.Duration) {
	epoch, rejected := l.epoch, l.rejected
	if l.pass(d); l.epoch != epoch || l.rejected != rejected {
		l.fail("nothing failed, but %d epochs were used and %d writes rejected", l.epoch-epoch, l.rejected-rejected)
	}
}

// loseFiles removes the databases of a host, which keeps its data directory.
func (l *life) loseFiles(h *lifeHost, databases ...*lifeDatabase) {
	if !h.running() {
		h.awaitExit()
	}
	if l.examiner != nil {
		l.examiner.lastTrue[h.cfg.Name+" has lost a file"] = time.Now()
	}
	for _, d := range databases {
		l.note("%s loses its file of %s", h, d.name)
		for _, suffix := range []string{"", "-wal", "-shm"} {
			testenv.Must(l.t, os.RemoveAll(h.path(d.name)+suffix))
		}
		delete(d.seen, h)
		for _, c := range d.commits {
			c.destroyed = c.destroyed || c.host == h
		}
	}
}

// cut drops the packets from each of some hosts to each of the others.
func (l *life) cut(from, to []*lifeHost) {
	l.note("cut from %v to %v", from, to)
	for _, a := range from {
		for _, b := range to {
			l.net.Cut(a.ip, b.ip)
		}
	}
}
