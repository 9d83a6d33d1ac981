package daemon

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/internal/core/health"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/proxy"
)

// hostWithoutDBDir returns a stopped host that joins peer. The oracle does not know it, because it expects a --db-dir.
func (l *life) hostWithoutDBDir(peer *lifeHost) *lifeHost {
	h := &lifeHost{life: l, cfg: l.base, ip: "127.0.1.9", dir: filepath.Join(l.dir, "new")}
	h.disk = mountDisk(l.t, h.dir)
	c := &h.cfg
	c.Name, c.Listen, c.HTTP = "new", h.ip+":7400", h.ip+":7480"
	c.DataDir = filepath.Join(h.dir, "data")
	c.Peers = []string{peer.cfg.Listen}
	return h
}

// runWith runs the host with the given --db flags until check returns.
func (h *lifeHost) runWith(flags []Database, check func()) {
	h.cfg.Databases = flags
	h.start()
	defer func() { h.terminate(); <-h.process.exit; h.process = nil }()
	h.life.await("the host streams", func() bool {
		return h.node() != nil && slices.ContainsFunc(h.node().Status(h.life.t.Context()).Databases,
			func(db api.Database) bool { return db.Name == "app" && db.State == api.StateStreaming })
	})
	check()
}

func TestMissingDatabaseFlagIsANoticeUntilItIsAdded(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		l, hosts := startLife(t)
		h := l.hostWithoutDBDir(hosts[0])
		h.cfg.Proxies = []proxy.Route{{Listen: ":8080", Target: applicationAddress}}
		wantNotice := func(want bool) {
			notices := h.node().Status(t.Context()).Notices
			if slices.ContainsFunc(notices, func(f api.Finding) bool { return f.Code == health.CodeInDataDir }) != want {
				l.fail("notices = %+v with the flags %v", notices, h.cfg.Databases)
			}
		}
		h.runWith(nil, func() { wantNotice(true) })
		h.runWith([]Database{{Name: "app", Path: filepath.Join(h.dir, "app.db")}}, func() { wantNotice(false) })
	})
}

func TestMisnamedDatabaseIsAProblemUntilTheAdviceIsFollowed(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		l, hosts := startLife(t)
		h := l.hostWithoutDBDir(hosts[0])
		h.cfg.Nonvoter = true
		path := filepath.Join(h.dir, "app.db")
		awaitHealthy := func() {
			l.await("no problems", func() bool { return len(h.node().Status(t.Context()).Problems) == 0 })
		}

		h.runWith([]Database{{Name: "site", Path: path}}, func() {
			l.awaitProblems(health.KindDatabase)
			if remedy := l.problems(l.primary)[0].Remedy; !strings.Contains(remedy, "app="+path) {
				l.fail("remedy = %q, want the flag for app", remedy)
			}
		})
		h.runWith([]Database{{Name: "queue", Path: filepath.Join(h.dir, "queue.db")}}, awaitHealthy)
		h.runWith([]Database{{Name: "app", Path: path}, {Name: "blog", Path: filepath.Join(h.dir, "blog", "app.db")}}, func() {
			awaitHealthy()
			db, next := l.connect(path, "ro"), len(l.databases[0].commits)
			defer db.Close()
			l.await("a new commit at the path", func() bool {
				at := l.read(l.databases[0], db, h)
				return at != nil && at.id >= next
			})
		})
	})
}
