package guard

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/secure"
)

// The descriptors that a node hands to its guard.
const (
	fdPage  = 3 // the page
	fdNode  = 4 // a pidfd of the node
	fdAlarm = 5 // a pipe whose other end is closed when the node wants the guard to look
)

// ErrNotStarted is wrapped by [Watch] in a process that no node has started as
// its guard.
var ErrNotStarted = errors.New("a guard is started by its node, not by hand")

// lingerTime bounds how long a guard waits for its node's next life.
const lingerTime = time.Minute

// callPause is how long a guard that was called waits for more calls.
const callPause = 20 * time.Millisecond

// tellTime bounds how long the voters are told.
const tellTime = 2 * time.Second

// guard is the guard process.
type guard struct {
	page    *page
	node    process
	alarm   int // descriptor
	dataDir string
	table   table                    // as read last
	targets map[string]*target       // what is open to writers, by name
	closing map[string]chan struct{} // of targets that were given up, by path
	opening chan struct{}            // one token for each that is being made ready
	leisure func()                   // ends the hurry; nil: there is none
	follows followed                 // what targets are made for
	dealt   dealt                    // what act was called with
	lease   lastLease
	telling sync.WaitGroup // reports under way
	linger  []*work        // whose databases are open still
	life    string         // of the data dir's lock when the guard began: another one is another life of the node
	log     *slog.Logger
}

// Watch is the whole of a guard's life: it returns when its node has ended, by
// itself or not, and nothing is left to be done. It reads the descriptors that
// [Client] hands over.
func Watch(dataDir string, log *slog.Logger) error {
	g, err := inherit(dataDir, log)
	if err != nil {
		return fmt.Errorf("guard node of %s: %w", dataDir, err)
	}
	// One thread, which does all that is urgent itself: to be woken by another one
	// costs a turn of the processor each time, and a busy machine has it wait for it.
	runtime.LockOSThread() // for good: it has another priority from now on
	g.log.Debug("guard watches", "node_pid", g.node.pid, "prepared", steady())
	return g.watch()
}

// inherit takes what the node has handed over.
func inherit(dataDir string, log *slog.Logger) (*guard, error) {
	for fd := fdPage; fd <= fdAlarm; fd++ {
		if _, err := unix.FcntlInt(uintptr(fd), unix.F_GETFD, 0); err != nil {
			return nil, ErrNotStarted
		}
		unix.CloseOnExec(fd)
	}
	p, err := openPage(os.NewFile(fdPage, "page"))
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrNotStarted, err)
	}
	pid, err := pidOf(fdNode)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrNotStarted, err)
	}
	g := &guard{page: p, node: process{pid: pid, pidfd: fdNode}, alarm: fdAlarm, dataDir: dataDir, log: log,
		targets: map[string]*target{}, closing: map[string]chan struct{}{}, opening: make(chan struct{}, openAtOnce)}
	g.life = g.lifeNow()
	return g, nil
}

// pidOf returns the process of a pidfd; -1 if it is gone.
func pidOf(fd int) (int, error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/self/fdinfo/%d", fd))
	if err != nil {
		return 0, err
	}
	var pid int
	for _, line := range splitLines(text) {
		if n, _ := fmt.Sscanf(line, "Pid: %d", &pid); n == 1 {
			return pid, nil
		}
	}
	return 0, errors.New("not a process's descriptor")
}

// watch looks at the page until nothing is left to do.
func (g *guard) watch() error {
	var warned string
	for {
		dead := g.node.dead()
		v, err := g.page.read()
		if err != nil {
			v.table = g.table // better than to know of nothing
			if text := err.Error(); text != warned {
				warned = text
				g.log.Error("guard can't read what its node says", "error", err)
			}
		}
		g.table = v.table
		now := bootTime()
		g.page.setBeat(now)
		if dead && v.group != 0 {
			// What lives with the node does not outlive it.
			_ = unix.Kill(-v.group, unix.SIGKILL)
		}
		v.table.Databases = g.left(v)
		g.lease.note(v.slot)
		g.follow(now, v)
		d := decide(now, dead, g.stopped(now, v), g.held(), v)
		if group := g.page.worker(); group != 0 && (dead || d.step != stepWait) {
			_ = unix.Kill(-group, unix.SIGKILL) // a transaction that a client has left open would keep the fence waiting
		}
		switch d.step {
		case stepLeave:
			g.telling.Wait()
			g.lingerOn()
			return nil
		case stepFence:
			v = g.seal(v)
			g.act(v)
			g.dealt.add(v)
			g.relax()
		case stepHold:
			if g.leisure == nil {
				g.leisure = hurry()
			}
			for _, t := range g.targets {
				t.seize()
			}
			g.sleep(d.wait)
		default:
			if g.leisure != nil {
				g.letGo()
			}
			g.sleep(d.wait)
		}
	}
}

// stopped tells whether the node stands still, which is looked at only once it
// matters.
func (g *guard) stopped(now time.Duration, v view) bool {
	return v.busy() && now >= v.deadline-stoppedEarly(v.table) && g.node.stopped()
}

// held tells whether writers are kept out of all that is open to them.
func (g *guard) held() bool {
	for _, t := range g.targets {
		if !t.here() || t.held == 0 {
			return false
		}
	}
	return len(g.targets) > 0
}

// followed tells one set of targets from another.
type followed struct {
	table uint64 // its number
	busy  bool
	dealt uint64 // in which epoch others were dealt with
}

// follow has exactly the databases ready to be closed that may have to be.
func (g *guard) follow(now time.Duration, v view) {
	if f := (followed{table: v.number, busy: v.busy(), dealt: g.dealt.epoch}); f != g.follows {
		g.follows = f
		g.aim(v)
	}
	for _, t := range g.targets {
		t.upkeep(now)
	}
	for _, t := range g.targets {
		t.recheck() // one at a look, whichever comes first: each has its turn in the long run
		break
	}
}

// aim makes the targets anew that are not these.
func (g *guard) aim(v view) {
	open := map[string]Database{}
	if v.busy() {
		for _, db := range v.table.Databases {
			open[db.Name] = db
		}
	}
	for name, t := range g.targets {
		if open[name] != t.Database {
			delete(g.targets, name)
			t.close()
			g.closing[t.Path] = t.closed
			continue
		}
		delete(open, name)
	}
	for name, db := range open {
		before := gone()
		if closing := g.closing[db.Path]; closing != nil {
			before = closing
		}
		g.targets[name] = newTarget(db, before, g.opening)
	}
}

// letGo lets writers in again: the node has renewed its lease after all.
func (g *guard) letGo() {
	defer g.relax()
	for _, t := range g.targets {
		if err := t.letGo(); err != nil {
			g.log.Error("guard can't let writers in again", "database", t.Name, "error", err)
		}
	}
}

// left returns the databases that were not dealt with in this epoch. One that
// was can't be opened again in it.
func (g *guard) left(v view) []Database {
	if v.epoch != g.dealt.epoch {
		return v.table.Databases
	}
	return slices.DeleteFunc(slices.Clone(v.table.Databases), func(db Database) bool { return g.dealt.names[db.Name] })
}

// lingerOn keeps the databases that were fenced open for a while: an application
// that closes one as its last user deletes the WAL, and with it the proof of how
// many commits were never shipped. The next life of the node wants to see it.
func (g *guard) lingerOn() {
	for end := bootTime() + lingerTime; len(g.linger) > 0 && bootTime() < end && g.lifeNow() == g.life; {
		time.Sleep(lookEvery)
	}
	for _, w := range g.linger {
		w.close()
	}
}

// sleep waits until the node dies, wants something, or the time is over.
func (g *guard) sleep(wait time.Duration) {
	fds := []unix.PollFd{{Fd: int32(g.node.pidfd), Events: unix.POLLIN}, {Fd: int32(g.alarm), Events: unix.POLLIN}}
	ts := unix.NsecToTimespec(int64(wait))
	_, _ = unix.Ppoll(fds, &ts, nil) // whatever it was, the page is looked at
	if fds[1].Revents == 0 {
		return
	}
	// A node that opens a thousand databases calls for each of them: they are looked
	// at together.
	ts = unix.NsecToTimespec(int64(min(callPause, wait)))
	_, _ = unix.Ppoll(fds[:1], &ts, nil)
	var calls [1024]byte
	if n, err := unix.Read(g.alarm, calls[:]); n <= 0 && !errors.Is(err, unix.EINTR) && !errors.Is(err, unix.EAGAIN) {
		g.alarm = -1 // it was closed, or is of no use; Ppoll passes over it
	}
}

// relax ends the hurry.
func (g *guard) relax() {
	if g.leisure != nil {
		g.leisure()
		g.leisure = nil
	}
}

// seal says that this epoch is over: from here on the node lifts no fence in it, whatever
// it believes of its lease. It returns the view with the databases that the node has
// opened since that was read: a node names a database, then asks whether the epoch is over.
func (g *guard) seal(v view) view {
	g.page.setFenced(v.epoch)
	now, err := g.page.read()
	if err != nil || now.epoch != v.epoch || now.number == v.number {
		return v
	}
	v.number, v.table = now.number, now.table
	v.table.Databases = g.left(v)
	g.aim(v)
	return v
}

// act fences what is open and, if it was the guard that has, tells the voters.
func (g *guard) act(v view) {
	began := time.Now()
	dead := g.node.dead()
	for _, t := range g.targets {
		t.seize() // what may wait comes after
	}
	if g.leisure == nil {
		g.leisure = hurry()
	}
	w := newWork(g, v)
	clear(g.targets)
	defer func() {
		if !g.node.dead() {
			w.close()
			return
		}
		g.linger = append(g.linger, w)
	}()
	switch w.run() {
	case fencedAll:
		closed, waited := w.closed()
		g.log.Warn("guard has closed the databases to writers", "reason", reason(dead), "epoch", v.epoch,
			"databases", len(v.table.Databases), "took", time.Since(began).Round(time.Microsecond), "before_lease_end",
			g.lease.left(v.epoch, closed).Round(time.Microsecond))
		// Those who can't be reached must not keep the guard from its next work.
		g.telling.Go(func() { g.report(v, began) })
		g.noteLate(v, g.lease.left(v.epoch, closed), waited)
	case fencedByNode:
		g.log.Info("node has closed its databases by itself", "epoch", v.epoch)
	case unable:
		g.log.Error("guard can't close all databases to writers: the voters wait until their promises end", "epoch", v.epoch)
	case superseded:
		g.log.Info("the node runs again and closes its databases by itself", "epoch", v.epoch)
	}
}

// noteLate says, and keeps for the node's status, that others may have opened
// their copies before these were closed. left is how much time there was until
// the lease's end, waited how long a transaction under way was waited for.
func (g *guard) noteLate(v view, left, waited time.Duration) {
	late := -left - v.table.Margin
	if late <= 0 {
		return
	}
	g.log.Error("guard was late: while an application could write here still, another node may have opened its copy; "+
		"what was committed meanwhile is in quarantine once this node follows",
		"epoch", v.epoch, "late", late.Round(time.Microsecond), "margin", v.table.Margin, "waited_for_writers",
		waited.Round(time.Microsecond))
	if err := addLate(g.dataDir, late, time.Now()); err != nil {
		g.log.Error("guard can't keep that it was late", "error", err)
	}
}

func reason(dead bool) string {
	if dead {
		return "the node has died"
	}
	return "the lease has run out"
}

// report tells the voters, and the log of it.
func (g *guard) report(v view, began time.Time) {
	heard, err := g.tell(v)
	g.log.Info("guard has told the voters", "epoch", v.epoch, "heard", heard, "of", len(v.table.Voters),
		"after", time.Since(began).Round(time.Microsecond))
	if err != nil {
		g.log.Warn("some voters don't know it and wait until their promises end", "error", err)
	}
}

// tell speaks for the node.
func (g *guard) tell(v view) (heard int, err error) {
	token, err := secure.LoadToken(filepath.Join(g.dataDir, secure.TokenFile))
	if err != nil {
		return 0, err
	}
	s, err := cluster.NewSpokesman(token, v.table.Node)
	if err != nil {
		return 0, err
	}
	defer s.Close()
	ctx, cancel := context.WithTimeout(context.Background(), tellTime)
	defer cancel()
	return s.TellFenced(ctx, v.epoch, v.table.Voters)
}

// lifeNow tells one life of the data dir's node from another: whoever takes the
// lock writes the file anew.
func (g *guard) lifeNow() string {
	st, err := os.Stat(filepath.Join(g.dataDir, "lock"))
	if err != nil {
		return ""
	}
	return st.ModTime().String()
}
