package node

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/internal/virtualtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/internal/health"
)

func TestMisnamedDatabaseIsAProblemUntilTheAdviceIsFollowed(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		l, hosts := startLife(t)
		// The oracle does not know this host, because it expects a --db-dir.
		h := &lifeHost{life: l, cfg: l.base, ip: "127.0.1.9", dir: filepath.Join(l.dir, "new")}
		h.disk = mountDisk(t, h.dir)
		path, c := filepath.Join(h.dir, "app.db"), &h.cfg
		c.Name, c.Listen, c.HTTP = "new", h.ip+":7400", h.ip+":7480"
		c.DataDir = filepath.Join(h.dir, "data")
		c.Peers = []string{hosts[0].cfg.Listen}
		c.Nonvoter = true
		// runWith runs the host with the given --db flags until check returns.
		runWith := func(flags []Database, check func()) {
			c.Databases = flags
			h.start()
			defer func() { h.terminate(); <-h.process.exit; h.process = nil }()
			l.await("the host streams", func() bool {
				return h.node() != nil && slices.ContainsFunc(h.node().Status(t.Context()).Databases,
					func(db api.Database) bool { return db.Name == "app" && db.State == api.StateStreaming })
			})
			check()
		}
		awaitHealthy := func() {
			l.await("no problems", func() bool { return len(h.node().Status(t.Context()).Problems) == 0 })
		}

		runWith([]Database{{Name: "site", Path: path}}, func() {
			l.awaitProblems(health.KindDatabase)
			if remedy := l.problems(l.primary)[0].Remedy; !strings.Contains(remedy, "app="+path) {
				l.fail("remedy = %q, want the flag for app", remedy)
			}
		})
		runWith([]Database{{Name: "queue", Path: filepath.Join(h.dir, "queue.db")}}, awaitHealthy)
		runWith([]Database{{Name: "app", Path: path}, {Name: "blog", Path: filepath.Join(h.dir, "blog", "app.db")}}, func() {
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
