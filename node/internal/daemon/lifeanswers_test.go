package daemon

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/internal/core/health"
	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

// The delays that docs/reference/monitoring.md allows, apart from round trips.
const (
	statusDelay  = 20 * time.Second
	backlogDelay = 3 * time.Second
)

// examiner asks random nodes of a life at random moments, most often after a change of primary, and compares their
// answers with the truth. It changes nothing in the cluster.
type examiner struct {
	*life
	rand *rand.Rand // separate from the life's, so that a seed draws the same faults with and without questions

	lastTrue  map[string]time.Time // by fact, such as "n1 is down"
	lastTerm  *role.Session
	changedAt time.Time       // when lastTerm began
	pending   []func() bool   // each checks an answer once it has arrived, and reports whether it has
	claims    []func()        // each checks an answer against the final history
	failed    map[string]bool // by topic

	mu       sync.Mutex
	synced   []lifeBookmark
	archived []archivedUpTo // the uploads of app, oldest first
}

// lifeBookmark is a position that a client has received together with the knowledge of a commit.
type lifeBookmark struct {
	db     *lifeDatabase
	commit *lifeCommit // the position includes it if it is synced, and otherwise nothing later
	at     walstream.Position
	synced bool
}

type archivedUpTo struct {
	txid         walstream.TXID
	at           time.Time
	acknowledged bool // the uploader has received the store's response
}

// examine starts to check the nodes' answers.
func (l *life) examine(seed uint64) {
	l.examiner = &examiner{life: l, rand: rand.New(rand.NewPCG(seed, 89)), lastTrue: map[string]time.Time{}, failed: map[string]bool{}}
}

// wrong records the first false answer on a topic. The life continues, because the cluster itself is intact.
func (e *examiner) wrong(topic, format string, args ...any) {
	if !e.failed[topic] {
		e.failed[topic] = true
		e.note("false answer")
		e.t.Errorf("at %s: false answer (%s): %s", e.clock(), topic, fmt.Sprintf(format, args...))
	}
}

// delay is how old a statement about another node may be.
func (e *examiner) delay() time.Duration { return statusDelay + 20*e.roundTrip }

// recently reports whether one of the facts was true within the delay.
func (e *examiner) recently(facts ...string) bool {
	return slices.ContainsFunc(facts, func(fact string) bool { return time.Since(e.lastTrue[fact]) <= e.delay() })
}

// reconnected reports whether a host was cut off within the delay, and no longer is.
func (e *examiner) reconnected(name string) bool {
	return e.recently(name+" is cut off") && time.Since(e.lastTrue[name+" is cut off"]) > lifeStep
}

// observe records the facts that are true now.
func (e *examiner) observe() {
	record := func(holds bool, fact ...any) {
		if holds {
			e.lastTrue[fmt.Sprint(fact...)] = time.Now()
		}
	}
	record(e.primary == nil || !e.primary.node().roles.Opened(), "no primary")
	record(e.storeBroken || e.lostRequests.Load() > 0, "archiving fails")
	e.mu.Lock()
	if n := len(e.archived); n > 0 { // the archiver backs off, so it can resume well after a fault has ended
		last := e.archived[n-1].at
		record(time.Since(last) > 10*time.Second && e.databases[0].last().at.After(last), "archiving fails")
	}
	e.mu.Unlock()
	for _, h := range e.hosts {
		n, is := h.node(), api.RoleFenced
		if n != nil {
			is = n.roles.Reported()
		}
		record(true, h, " is ", is)
		// A new host can become ready before its first observation.
		record(!e.recently(h.cfg.Name+" exists"), "a host is not ready")
		record(true, h, " exists")
		record(n == nil || !h.running() || h.leaving, h, " is down")
		record(!h.removed && (n == nil || !h.running() || h.leaving || n.readiness.Ready() != nil), "a host is not ready")
		record(!e.net.Reaches(h.ip, storeIP) || !e.net.Reaches(storeIP, h.ip) || h.readOnlyKey.Load(), "archiving fails")
		for _, other := range e.hosts {
			cut := n != nil && other.node() != nil && (!e.net.Reaches(h.ip, other.ip) || e.net.DropsLarge(h.ip, other.ip))
			record(cut, "a link is cut")
			record(cut, h, " is cut off")
			record(cut, other, " is cut off")
		}
	}
	if e.term != e.lastTerm {
		e.lastTerm, e.changedAt = e.term, time.Now()
		record(true, "no primary")
	}
}

// step runs at the end of each of the life's steps, before the applications write.
func (e *examiner) step() {
	e.observe()
	e.pending = slices.DeleteFunc(e.pending, func(checked func() bool) bool { return checked() })
	percent := 12
	if time.Since(e.changedAt) < time.Second+4*e.roundTrip {
		percent = 70
	}
	h := draw(e.rand, e.where(func(h *lifeHost) bool { return h.node() != nil })...)
	if h == nil || e.rand.IntN(100) >= percent {
		return
	}
	e.checkStatus(h, h.node().Status(e.t.Context()))
	if b, ok := e.bookmark(); ok && !h.cfg.Witness {
		e.askWait(h, b)
		e.askChanges(h, b)
	}
	e.checkReplica(h)
}

// recordSync is called by the goroutine of a successful sync.
func (e *examiner) recordSync(d *lifeDatabase, c *lifeCommit, result api.Synced) {
	if at, err := walstream.ParseBookmark(result.Bookmark); e != nil && err == nil {
		e.mu.Lock()
		defer e.mu.Unlock()
		e.synced = append(e.synced, lifeBookmark{d, c, at, true})
	}
}

// recordUpload is called by the goroutine that has stored an object, and again when the response has arrived.
func (e *examiner) recordUpload(key string, acknowledged bool) {
	if s, err := layout.ParseName(0, path.Base(key)); e != nil && err == nil && strings.HasPrefix(key, "app/") {
		e.mu.Lock()
		defer e.mu.Unlock()
		e.archived = append(e.archived, archivedUpTo{s.Max, time.Now(), acknowledged})
	}
}

// bookmark returns the result of the last or an earlier sync, or the primary's position, which a failover may lose.
func (e *examiner) bookmark() (b lifeBookmark, ok bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if app := e.databases[0]; e.primary == app.last().host && app.last().at.After(e.changedAt) && e.rand.IntN(3) == 0 {
		return lifeBookmark{db: app, commit: app.last(), at: e.primary.node().shared.TXLog.Last(app.name)}, true
	}
	if len(e.synced) == 0 {
		return b, false
	}
	b = draw(e.rand, e.synced[len(e.synced)-1], draw(e.rand, e.synced...))
	return b, !b.db.doomed
}

// ask makes a request that may take some seconds, and calls check at the end of the step in which it returns.
func (e *examiner) ask(limit time.Duration, request func(context.Context), check func()) {
	ended := e.background(func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(ctx, limit)
		defer cancel()
		request(ctx)
	})
	e.pending = append(e.pending, func() bool {
		if !ended() {
			return false
		}
		check()
		return true
	})
}

// askWait checks that a commit is on the replica after a successful wait. It also repeats the wait later on any
// node, when a failover may have lost the commit.
func (e *examiner) askWait(h *lifeHost, b lifeBookmark) {
	var err error
	n := h.node()
	e.ask(3*time.Second, func(ctx context.Context) { err = n.Wait(ctx, b.db.name, b.at) }, func() {
		switch {
		case b.db.doomed:
		case errors.Is(err, api.ErrLineLost) && b.synced:
			e.wrong("wait", "%s calls the synced commit %d of %s lost: %v", h, b.commit.id, b.db.name, err)
		case errors.Is(err, api.ErrLineLost):
			e.claimLost(h, b)
		case err == nil && b.synced && n == h.node():
			if at := e.peek(b.db, h); at != nil && !at.includes(b.commit) {
				e.wrong("wait", "the wait for commit %d of %s succeeds on %s, which is at %d", b.commit.id, b.db.name, h, at.id)
			}
		}
	})
	if term := e.term; !b.synced && e.rand.IntN(4) == 0 {
		e.pending = append(e.pending, func() bool {
			other := draw(e.rand, e.where(func(h *lifeHost) bool { return h.node() != nil && !h.cfg.Witness })...)
			if e.term != term && other != nil && errors.Is(waitBriefly(other.node(), b), api.ErrLineLost) {
				e.claimLost(other, b)
			}
			return e.term != term && time.Since(e.changedAt) > time.Second
		})
	}
}

// waitBriefly returns what a node knows about a bookmark now.
func waitBriefly(n *Node, b lifeBookmark) error {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return n.Wait(ctx, b.db.name, b.at)
}

// claimAbsent records an answer that is true only if the final history lacks a commit.
func (e *examiner) claimAbsent(topic string, d *lifeDatabase, c *lifeCommit, format string, args ...any) {
	text := "at " + e.clock() + ", " + fmt.Sprintf(format, args...)
	e.claims = append(e.claims, func() {
		if d.last().includes(c) {
			e.wrong(topic, "%s", text)
		}
	})
}

func (e *examiner) claimLost(h *lifeHost, b lifeBookmark) {
	e.claimAbsent("lost", b.db, b.commit, "%s called commit %d (%s) lost, which is in the final history", h, b.commit.id, b.at)
}

// askChanges checks that a consumer that resumes after a synced commit is not sent an older state.
func (e *examiner) askChanges(h *lifeHost, b lifeBookmark) {
	if len(h.cfg.Changes) == 0 || !b.synced || b.db != e.databases[0] {
		return
	}
	var first api.Change
	n := h.node()
	e.ask(12*time.Second, func(ctx context.Context) {
		_ = n.Changes(ctx, b.db.name, b.at.Bookmark(), nil, func(c api.Change) error { first = c; return errors.New("enough") })
	}, func() {
		parts := strings.SplitN(first.ID, "-", 3)
		at, err := walstream.ParseBookmark(strings.Join(parts[:min(2, len(parts))], "-"))
		if err == nil && first.Type == "begin" && at.TXID < b.at.TXID {
			e.wrong("changes", "%s sends a consumer back from %s to %s: %s", h, b.at, at, first.Data)
		}
	})
}

// peek returns the commit that an application on a host would read now, or nil.
func (e *examiner) peek(d *lifeDatabase, h *lifeHost) *lifeCommit {
	if _, err := os.Stat(h.path(d.name)); err != nil {
		return nil
	}
	db := e.connect(h.path(d.name), "rw")
	defer db.Close()
	return e.read(d, db, h)
}

// checkReplica checks that every file is current on a host that passes /replica?max_lag.
func (e *examiner) checkReplica(h *lifeHost) {
	maxLag := time.Second + 4*e.roundTrip
	all, judge := h.node().readiness.replicaHealth()
	if h.node().roles.Reported() != api.RoleFollower || len(all) == 0 || judge.Serving(all) != nil || health.Current(all, maxLag) != nil {
		return
	}
	for _, d := range e.databases {
		at, due := e.peek(d, h), d.last()
		for due != nil && time.Since(due.at) <= maxLag+2*lifeStep {
			due = due.parent
		}
		switch {
		case at == nil:
		case !d.deletedAt.IsZero() && time.Since(d.deletedAt) > e.delay():
			e.wrong("replica", "%s is current, but has a file of the deleted %s", h, d.name)
		case d.live() && due != nil && !at.includes(due) && !due.destroyed:
			e.claimAbsent("replica", d, due, "%s is current, but its %s is at commit %d and lacks %d", h, d.name, at.id, due.id)
		}
	}
}

// checkStatus checks the roles, the backlog, the problems and the advice in a host's status.
func (e *examiner) checkStatus(h *lifeHost, st api.Status) {
	for _, m := range st.Nodes {
		// A node counts as primary or follower from the moment at which the cluster assigns that role.
		starting := m.Role == api.RolePrimary && e.recently(m.Name+" is candidate") ||
			m.Role == api.RoleFollower && (e.recently(m.Name+" is down", "no primary") || e.reconnected(m.Name))
		if m.Role != api.RoleUnknown && m.Role != api.RoleWitness && !starting && !e.recently(m.Name+" is "+string(m.Role)) {
			e.wrong("role", "%s shows %s as %s", h, m.Name, m.Role)
		}
	}
	e.checkBacklog(h, st.Archive)
	e.checkTolerance(h, st)
	for _, p := range st.Problems {
		if !e.explained(p) {
			e.wrong("problem "+p.Kind, "%s reports %+v", h, p)
		}
		if p.Kind == health.KindArchive && strings.HasSuffix(p.Message, ":") {
			e.wrong("cause", "%s gives no cause in %q", h, p.Message)
		}
	}
	reachesPrimary := e.primary != nil && !e.recently("no primary") &&
		!(e.recently(h.cfg.Name+" is cut off") && e.recently(e.primary.cfg.Name+" is cut off"))
	if text := adviceIn(st); reachesPrimary && (strings.Contains(text, "lsnode recover") || strings.Contains(text, "no majority")) {
		e.wrong("recover", "%s is primary, and %s says: %s", e.primary, h, text)
	}
}

// adviceIn returns all that a status tells the operator to do.
func adviceIn(st api.Status) string {
	text := st.Voters.Note
	for _, p := range st.Problems {
		text += "\n" + p.Message + "; " + p.Remedy
	}
	return text
}

// explained reports whether a problem has had a cause within the delay.
func (e *examiner) explained(p api.Finding) bool {
	switch p.Kind {
	case health.KindUnknown:
		return e.recently("a link is cut", "a host is not ready")
	case health.KindNetwork:
		return e.recently(p.Node + " is cut off")
	case health.KindNode:
		// A known limit: gossip briefly suspects a live node if a round trip exceeds its probe interval.
		return e.recently(p.Node+" is down", p.Node+" is cut off") || e.roundTrip > 500*time.Millisecond
	case health.KindPrimary:
		return e.recently("no primary", p.Node+" is cut off", p.Node+" is down")
	case health.KindArchive:
		return e.recently("archiving fails", "no primary", "a link is cut", "a host is not ready")
	case health.KindDamage: // a power failure can tear a page
		return e.recently(p.Node + " is down")
	case health.KindDatabase, health.KindSink:
		return e.reportsPowerFailure(p) || e.reportsStranded(p) || e.strayFiles ||
			e.recently("no primary", "a link is cut", "a host is not ready", p.Node+" has lost a file")
	case health.KindQuarantine:
		return slices.ContainsFunc(e.hosts, func(h *lifeHost) bool { return h.cfg.Name == p.Node && e.hasQuarantine(h) })
	}
	return false
}

func (e *examiner) hasQuarantine(h *lifeHost) bool {
	if h.node() == nil {
		return true // it cannot be listed now
	}
	entries, err := h.node().shared.Quarantine.List()
	testenv.Must(e.t, err)
	return len(entries) > 0
}

// checkBacklog checks that the backlog of app counts no commit that the archive acknowledged a while ago, and that it
// omits none that has waited as long.
func (e *examiner) checkBacklog(h *lifeHost, a api.Archive) {
	at := slices.IndexFunc(a.Databases, func(db api.ArchiveDatabase) bool { return db.Name == "app" })
	delay := backlogDelay + 4*e.roundTrip
	if a.State != api.ArchiveOK || at < 0 || e.primary == nil || time.Since(e.changedAt) < delay || e.second != nil ||
		e.recently(h.cfg.Name+" is cut off") {
		return
	}
	var before, now walstream.TXID
	e.mu.Lock()
	for _, upload := range e.archived {
		if now = max(now, upload.txid); upload.acknowledged && time.Since(upload.at) > delay {
			before = max(before, upload.txid)
		}
	}
	e.mu.Unlock()
	last := e.primary.node().shared.TXLog.Last("app").TXID
	young := 0
	for c := e.databases[0].last(); c != nil && time.Since(c.at) <= delay; c = c.parent {
		young++
	}
	if shown := int(a.Databases[at].Backlog); shown > int(last)-int(before) || shown < int(last)-int(now)-young-1 {
		e.wrong("backlog", "%s shows a backlog of %d; the primary is at %d, and the archive at %d, and at %d %v ago", h, shown, last, now, before, delay)
	}
}
