package daemon

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/quarantine"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// TestSignupLives creates tenants on any host at any moment, also twice under one name, amid crashes, partitions, stops
// and switchovers. It takes the flags of [TestRandomLives], and makes that test's checks on the database app. At the end,
// each file must be replicated, quarantined or reported, and a problem if a primary's host created it.
func TestSignupLives(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "starts real nodes")
	count := testenv.ByTier[uint64](1, 6, 200)
	if *lifeCount > 0 {
		count = *lifeCount
	}
	for seed := *lifeSeed; seed < *lifeSeed+count; seed++ {
		virtualtest.RunSub(t, fmt.Sprint("seed=", seed), func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 103))
			l := &randomLife{life: newLife(t, draw[time.Duration](r, 1, 5, 20)*time.Millisecond), rand: r}
			l.liveWithSignups()
		})
	}
}

// A signup is the oracle's record of a file that an application has created, with one row that no other file has.
type signup struct {
	host      *lifeHost
	name, row string
	onPrimary bool // the host was or had been primary
}

func (l *randomLife) liveWithSignups() {
	var all []*signup
	wasPrimary := map[*lifeHost]bool{}
	l.afterStep = func() { wasPrimary[l.primary] = true }
	signUp := func() {
		h := draw(l.rand, l.victim(), draw(l.rand, l.hosts...))
		// Whatever is written while a crashed node unwinds is undone.
		if h == nil || h.cfg.Witness || h.process != nil && h.process.crashed.Load() {
			return
		}
		if s := l.signUp(h, fmt.Sprint("shop", l.rand.IntN(5))); s != nil {
			s.onPrimary, all = wasPrimary[h], append(all, s)
		}
	}
	kill := func() {
		if h := l.victim(); h != nil {
			h.crash(l.chance(30))
		}
	}
	l.build()
	l.awaitMembership()
	for range 3 {
		for range 2 + l.rand.IntN(5) {
			draw(l.rand, signUp, signUp, signUp, signUp, kill, l.terminate, l.restart, l.partition, l.switchover)()
			time.Sleep(time.Duration(l.rand.IntN(8)) * l.roundTrip)
			l.pass(draw[time.Duration](l.rand, 0, 0, 1, 10, 40) * lifeStep)
		}
		if l.checkLiveness(); l.chance(50) {
			l.settle()
		}
	}
	l.settle()
	for _, s := range all {
		l.await(s.row+" is replicated, quarantined or reported", func() bool {
			return l.isReplicated(s) || l.isQuarantined(s) || l.isReported(s)
		})
	}
	l.audit()
}

// awaitMembership waits until each new host has checked its directory. Until then, it refuses a conflicting file.
func (l *life) awaitMembership() {
	l.await("every directory belongs to the cluster", func() bool {
		return len(l.where(func(h *lifeHost) bool { return !h.cfg.Witness && !h.node().strays.Supersedes("shop") })) == 0
	})
}

// signUp creates a tenant's file. It returns nil if the host already has one.
func (l *life) signUp(h *lifeHost, name string) *signup {
	if _, err := os.Stat(h.path(name)); err == nil {
		return nil
	}
	s := &signup{host: h, name: name, row: fmt.Sprintf("%s on %s at %s", name, h, l.clock())}
	db := l.connect(h.path(name), "rwc")
	defer db.Close()
	_, err := db.Exec("PRAGMA journal_mode=WAL; CREATE TABLE t(v); INSERT INTO t VALUES(?)", s.row)
	l.note("sign up %s: %v", s.row, err)
	if err != nil { // the node was faster
		return nil
	}
	return s
}

func (l *life) holds(path string, s *signup) bool {
	db := l.connect(path, "ro")
	defer db.Close()
	var row string
	return db.QueryRow("SELECT v FROM t").Scan(&row) == nil && row == s.row
}

func (l *life) isReplicated(s *signup) bool {
	return len(l.where(func(h *lifeHost) bool { return !h.cfg.Witness && !l.holds(h.path(s.name), s) })) == 0
}

func (l *life) isQuarantined(s *signup) bool {
	q := quarantine.Of(s.host.cfg.DataDir)
	entries, err := q.List()
	testenv.Must(l.t, err)
	return slices.ContainsFunc(entries, func(e quarantine.Entry) bool { return l.holds(q.Copy(e), s) })
}

// isReported reports whether the file is intact and the status names it. A member must not refuse a file.
func (l *life) isReported(s *signup) bool {
	path, n := s.host.path(s.name), s.host.node()
	if n == nil || !l.holds(path, s) {
		return false
	}
	st := n.Status(context.Background())
	return !s.onPrimary && slices.Contains(st.LocalFiles, path) || slices.ContainsFunc(st.Databases, func(db api.Database) bool {
		return db.Name == s.name && db.Error != "" && !strings.Contains(db.Error, "--replace")
	})
}
