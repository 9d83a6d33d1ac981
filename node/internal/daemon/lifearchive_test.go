package daemon

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/archive/owner"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// TestRandomRecoveries lets an operator fumble with three servers, each a cluster of its own, and three archives: the
// real one, a copy for rehearsals, and one at a mistyped URL. The operator starts any server on any archive, with or
// without the token and --adopt-archive, interrupts recoveries, restores files, and resets servers to disk images.
// Repeat a life with -lives 1 -lives.seed SEED. An oracle checks that:
//   - a plain restore never loses a commit, unless a cluster that had written to that archive was reset to an image or
//     took it back, and reported that;
//   - a commit whose archived sync succeeds is in a restore;
//   - a recovery from the real archive finally works.
func TestRandomRecoveries(t *testing.T) {
	testenv.Extended(t, "starts real nodes")
	t.Parallel()
	count := testenv.ByTier[uint64](1, 20, 200)
	if *lifeCount > 0 {
		count = *lifeCount
	}
	for seed := *lifeSeed; seed < *lifeSeed+count; seed++ {
		virtualtest.RunSub(t, fmt.Sprint("seed=", seed), func(t *testing.T) {
			newFumble(t, rand.New(rand.NewPCG(seed, 0))).live()
		})
	}
}

// fumble is one life of TestRandomRecoveries. The commits of all its clusters form one tree.
type fumble struct {
	t        *testing.T
	rand     *rand.Rand
	app      *lifeDatabase
	token    secure.Token
	servers  []*fumbleServer
	archives []*fumbleArchive // the real one, the copy and the mistyped one
}

type fumbleArchive struct {
	*store.Memory
	name    string
	newest  *lifeCommit // in the last restore
	writers map[*fumbleCluster]bool
}

// fumbleCluster stands for a data directory and its images.
type fumbleCluster struct {
	token     string
	mayRewind bool // it was reset to an image, or started with --adopt-archive
	// announced holds the archives for which an earlier process reported a rewind, but exited before its first upload.
	announced map[*fumbleArchive]bool
}

// fumbleServer has a life of its own, because a life allows only one primary.
type fumbleServer struct {
	*lifeHost
	uses    *fumbleArchive
	cluster *fumbleCluster
	image   diskImage
	imageOf *fumbleCluster
	logRead int  // length of its log when it was last halted
	changed bool // it has changed the newest commit in its archive since then
}

func newFumble(t *testing.T, r *rand.Rand) *fumble {
	f := &fumble{t: t, rand: r, token: secure.NewToken()}
	for _, name := range []string{"real", "copy", "typo"} {
		f.archives = append(f.archives, &fumbleArchive{Memory: store.NewMemory(nil), name: name, writers: map[*fumbleCluster]bool{}})
	}
	for i := range 3 {
		l := newLife(t, time.Millisecond)
		// A server may exit by itself, as a leaving one does.
		h := &lifeHost{life: l, cfg: l.base, ip: fmt.Sprint("127.0.1.", i+1), dir: filepath.Join(l.dir, "host"), leaving: true}
		h.disk = mountDisk(t, h.dir)
		c := &h.cfg
		c.Name, c.Listen, c.HTTP = fmt.Sprint("n", i+1), h.ip+":7400", h.ip+":7480"
		c.DataDir, c.DBDir = filepath.Join(h.dir, "data"), filepath.Join(h.dir, "db")
		c.Databases, l.hosts = []Database{{Path: h.path("app")}}, []*lifeHost{h}
		f.servers = append(f.servers, &fumbleServer{lifeHost: h})
		f.wipe(f.servers[i], f.token.Reveal())
	}
	first := f.servers[0]
	f.app = first.life.createDatabase(first.lifeHost, "app")
	first.life.databases = nil // the operator's steps make the commits
	return f
}

func (f *fumble) chance(percent int) bool { return f.rand.IntN(100) < percent }

func (f *fumble) live() {
	original, backup, typo := f.archives[0], f.archives[1], f.archives[2]
	f.run(f.servers[0], original, false)
	f.copyArchive(original, backup)
	for range 14 {
		s := draw(f.rand, f.servers...)
		switch f.rand.IntN(12) {
		case 0:
			f.wipe(s, draw(f.rand, f.token.Reveal(), f.token.Reveal(), ""))
		case 1:
			f.copyArchive(original, backup)
		case 2:
			f.takeImage(s)
			f.run(s, draw(f.rand, s.uses, s.uses, original), false)
		case 3:
			f.resetToImage(s)
		case 4:
			f.interruptRecovery(s, draw(f.rand, original, original, backup))
		case 5:
			f.restoreFile(s, draw(f.rand, original, original, backup))
		default:
			f.run(s, draw(f.rand, original, original, original, backup, backup, typo), f.chance(25))
		}
	}
	for _, s := range f.servers {
		f.wipe(s, f.token.Reveal())
	}
	record, err := owner.Read(f.t.Context(), original)
	testenv.Must(f.t, err)
	if s := f.servers[2]; !f.run(s, original, !record.ProvedBy(f.token.ArchiveKey())) {
		s.life.fail("the last recovery does not archive")
	}
}

// note adds a line to every server's schedule.
func (f *fumble) note(format string, args ...any) {
	for _, s := range f.servers {
		s.life.note(format, args...)
	}
}

// halt stops or crashes a server, if it runs.
func (f *fumble) halt(s *fumbleServer) {
	if s.reap(); s.running() && f.chance(50) {
		s.terminate()
	} else if s.running() {
		s.crash(f.chance(50))
	}
	s.awaitExit()
	f.audit(s)
	if !s.changed && s.uses != nil && s.reportedRewind() {
		s.cluster.announced[s.uses] = true
	}
	s.logRead, s.changed = len(s.logText()), false
}

func (f *fumble) wipe(s *fumbleServer, token string) {
	f.halt(s)
	f.note("wipe %s, token: %v", s, token != "")
	testenv.Must(f.t, os.RemoveAll(s.dir))
	testenv.Must(f.t, os.MkdirAll(s.cfg.DBDir, 0o755))
	s.cluster = &fumbleCluster{token: token, announced: map[*fumbleArchive]bool{}}
}

func (f *fumble) start(s *fumbleServer, a *fumbleArchive, adopt bool) {
	f.halt(s)
	if a == nil {
		a = f.archives[0]
	}
	f.note("%s uses %s, adopt: %v", s, a.name, adopt)
	s.uses, s.life.archive, s.life.term = a, a.Memory, nil
	s.cfg.Archive, s.cfg.Adopt, s.cfg.Token = "s3://bucket/"+a.name, adopt, s.cluster.token
	s.cluster.mayRewind = s.cluster.mayRewind || adopt
	s.lifeHost.start()
}

func (s *fumbleServer) logText() string {
	s.life.log.mu.Lock()
	defer s.life.log.mu.Unlock()
	return s.life.log.text.String()
}

// run starts a server, commits, and reports whether an archived sync succeeded. The server is sometimes left running.
func (f *fumble) run(s *fumbleServer, a *fumbleArchive, adopt bool) (archived bool) {
	l := s.life
	f.start(s, a, adopt)
	l.await("a primary or an exit", func() bool { return s.process == nil || l.primary != nil })
	if s.process == nil {
		f.audit(s)
		return false
	}
	if _, err := os.Stat(s.path("app")); err != nil { // the application creates its table
		l.createDatabase(s.lifeHost, "app")
		l.databases = nil
	}
	l.await("a commit", func() bool { return l.primary != nil && l.use(f.app, s.lifeHost) })
	for deadline := time.Now().Add(7 * time.Second); !archived && time.Now().Before(deadline); l.pass(5 * lifeStep) {
		n := s.node()
		l.await("an archived sync", l.background(func(ctx context.Context) { archived = n.Archived(ctx, "app") == nil }))
	}
	if f.audit(s); archived && !s.uses.newest.includes(f.app.last()) {
		l.fail("an archived sync succeeded, but a restore lacks commit %d", f.app.last().id)
	}
	if f.note("%s has archived: %v", s, archived); f.chance(75) {
		f.halt(s)
	}
	return archived
}

// interruptRecovery crashes a new server during its first start, or denies its writes.
func (f *fumble) interruptRecovery(s *fumbleServer, a *fumbleArchive) {
	f.wipe(s, f.token.Reveal())
	if f.chance(50) {
		f.note("%s denies writes", a.name)
		a.Inject(store.Fault{Kind: store.KindPut, Err: store.ErrDenied})
		defer a.Inject()
		f.start(s, a, false)
		s.awaitExit()
		return
	}
	f.start(s, a, false)
	s.life.await("a download or an exit", func() bool { _, err := os.Stat(s.path("app")); return err == nil || s.process == nil })
	time.Sleep(time.Duration(f.rand.IntN(500)) * time.Millisecond)
	f.halt(s)
}

// restoreFile gives a new server the result of "lsnode restore".
func (f *fumble) restoreFile(s *fumbleServer, a *fumbleArchive) {
	f.wipe(s, f.token.Reveal())
	f.note("restore from %s on %s", a.name, s)
	plan, err := restore.NewSource(a, "app").Plan(f.t.Context(), restore.Target{})
	testenv.Must(f.t, err)
	_, err = restore.File(f.t.Context(), a, plan, s.path("app"), restore.FileOptions{})
	testenv.Must(f.t, err)
}

func (f *fumble) takeImage(s *fumbleServer) {
	f.note("take an image of %s", s)
	synctest.Wait()
	image, err := readDisk(s.dir)
	testenv.Must(f.t, err)
	s.image, s.imageOf = image, s.cluster
}

func (f *fumble) resetToImage(s *fumbleServer) {
	if s.image == nil {
		return
	}
	f.wipe(s, "")
	f.note("reset %s to its image", s)
	testenv.Must(f.t, s.image.restore(s.dir))
	s.cluster, s.imageOf.mayRewind = s.imageOf, true
	f.run(s, s.uses, false)
}

// copyArchive replaces an archive with a copy of another.
func (f *fumble) copyArchive(from, to *fumbleArchive) {
	for _, s := range f.servers {
		if s.uses == to {
			f.halt(s)
		}
	}
	f.note("copy %s to %s", from.name, to.name)
	synctest.Wait()
	testenv.Must(f.t, to.Delete(f.t.Context(), to.Keys()...))
	for _, key := range from.Keys() {
		r, o, err := from.Get(f.t.Context(), key, 0, -1)
		testenv.Must(f.t, err)
		content, err := io.ReadAll(r)
		testenv.Must(f.t, err)
		testenv.Must(f.t, to.Put(f.t.Context(), key, store.Bytes(content), o.Meta))
	}
	to.newest, to.writers = from.newest, map[*fumbleCluster]bool{}
	for c := range from.writers {
		to.writers[c] = true
	}
}

// audit restores from the archive that a server has used last, and checks what that server has changed.
func (f *fumble) audit(s *fumbleServer) {
	a := s.uses
	if a == nil {
		return
	}
	now := s.life.checkArchive(f.app)
	if now != nil {
		now.safe.Store(false) // other clusters need not have it
	}
	if now == a.newest {
		return
	}
	if !now.includes(a.newest) {
		// A server that was left running with --adopt-archive takes the archive as soon as its owner has stopped.
		i := slices.IndexFunc(f.servers, func(o *fumbleServer) bool { return (o == s || o.running()) && o.mayHaveRewound(a) })
		if i < 0 {
			s.life.fail("a restore from %s has lost commit %d; reset or --adopt-archive: %v, had written there: %v, reported: %v",
				a.name, a.newest.id, s.cluster.mayRewind, a.writers[s.cluster], s.reportedRewind())
		}
		s = f.servers[i]
		f.note("%s has rewound %s", s, a.name)
	}
	a.newest, a.writers[s.cluster], s.changed = now, true, true
	delete(s.cluster.announced, a)
}

// mayHaveRewound reports whether the server is entitled to drop commits from an archive, and has reported doing so.
func (s *fumbleServer) mayHaveRewound(a *fumbleArchive) bool {
	return s.uses == a && s.cluster.mayRewind && a.writers[s.cluster] && s.reportedRewind()
}

func (s *fumbleServer) reportedRewind() bool {
	log := s.logText()[s.logRead:]
	return s.cluster.announced[s.uses] || strings.Contains(log, "the archive is ahead of this cluster") ||
		strings.Contains(log, "the archive has commits that this cluster lacks")
}
