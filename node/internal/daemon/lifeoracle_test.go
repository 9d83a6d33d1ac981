package daemon

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/mattn/go-sqlite3"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/internal/core/database/quarantine"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// lifeCommit is the oracle's record of a transaction, which inserted the row with its ID. The commits of a database
// form a tree, with a branch for each failover that lost some. Every file must hold one path from the root.
type lifeCommit struct {
	id, sum int // sum covers the IDs of the whole path
	parent  *lifeCommit
	host    *lifeHost
	at      time.Time
	safe    atomic.Bool // a sync has confirmed it, or the archive has it
	// revoked is set if the operator has followed advice that announced its loss.
	revoked   bool
	retracted *lifeHost // a host whose replica showed it, and later did not
	destroyed bool      // the file in which it was committed was removed, or lost it in a power failure
}

func (c *lifeCommit) includes(other *lifeCommit) bool {
	for c != nil && c != other {
		c = c.parent
	}
	return c == other
}

// lifeDatabase is the oracle's record of a database.
type lifeDatabase struct {
	name    string
	commits []*lifeCommit             // by ID; the first created the table
	seen    map[*lifeHost]*lifeCommit // the state in which each existing file was last read
	doomed  bool                      // the operator has started to delete it
	// deletedAt is when a primary was first seen to have deleted it.
	deletedAt time.Time
}

func (d *lifeDatabase) last() *lifeCommit { return d.commits[len(d.commits)-1] }

// live reports whether the cluster has adopted the database and must keep it.
func (d *lifeDatabase) live() bool { return d.commits[0].safe.Load() && !d.doomed }

// connect opens a file without a busy timeout, during which virtual time would stand still.
func (l *life) connect(path, mode string) *sql.DB {
	db, err := sql.Open("sqlite3", "file:"+path+"?_busy_timeout=0&mode="+mode)
	testenv.Must(l.t, err)
	return db
}

func (l *life) createDatabase(h *lifeHost, name string) *lifeDatabase {
	l.note("create %s on %s", name, h)
	db := l.connect(h.path(name), "rwc")
	defer db.Close()
	_, err := db.Exec("PRAGMA journal_mode=WAL; CREATE TABLE t(id INTEGER PRIMARY KEY, pad); INSERT INTO t VALUES(0, '')")
	testenv.Must(l.t, err)
	d := &lifeDatabase{name: name, commits: []*lifeCommit{{host: h, at: time.Now()}}, seen: map[*lifeHost]*lifeCommit{}}
	l.databases = append(l.databases, d)
	return d
}

// read returns the commit at which a file is, or nil if the file is missing, locked or a placeholder.
func (l *life) read(d *lifeDatabase, db *sql.DB, where any) *lifeCommit {
	var last, sum int
	err := db.QueryRow("SELECT max(id), sum(id) FROM t").Scan(&last, &sum)
	if e, ok := errors.AsType[sqlite3.Error](err); ok && e.Code != sqlite3.ErrCorrupt && e.Code != sqlite3.ErrNotADB {
		return nil
	}
	if err != nil || last >= len(d.commits) || d.commits[last].sum != sum {
		l.fail("%s on %s is in a state that was never committed: last row %d, sum %d, error %v", d.name, where, last, sum, err)
	}
	return d.commits[last]
}

// readIntact is like read for a path, and also checks the file's integrity.
func (l *life) readIntact(d *lifeDatabase, path string) *lifeCommit {
	db := l.connect(path, "ro")
	defer db.Close()
	var result string
	if err := db.QueryRow("PRAGMA integrity_check").Scan(&result); result != "ok" {
		l.fail("integrity of %s: %s %v", path, result, err)
	}
	return l.read(d, db, path)
}

// useEverywhere lets the application on every host read d and try to write it, at the same instant.
func (l *life) useEverywhere(d *lifeDatabase) {
	var writer *lifeHost
	for _, h := range l.hosts {
		n := h.node()
		if n == nil || h.cfg.Witness {
			continue
		}
		if !h.process.opened[d.name] {
			known := n.databases.Known(d.name)
			h.process.opened[d.name] = known != nil && known.Progress.Status(d.name, "", time.Now()).State.Served()
		}
		if !h.process.opened[d.name] || !l.use(d, h) {
			continue
		}
		if writer != nil {
			l.fail("two writers: %s and %s both committed to %s", writer, h, d.name)
		}
		if writer = h; !h.promotable() && !h.wasVoter {
			l.fail("%s committed to %s, although it must not be primary", h, d.name)
		}
		if d.last().id%3 == 0 {
			l.sync(d, d.last(), n)
		}
	}
	if writer == nil && !l.readOnly {
		l.rejected++
	}
}

// use reads d on one host and reports whether it could also commit.
func (l *life) use(d *lifeDatabase, h *lifeHost) bool {
	db := l.connect(h.path(d.name), "rw")
	defer db.Close()
	at := l.read(d, db, h)
	if at == nil {
		return false
	}
	if before := d.seen[h]; !at.includes(before) {
		before.retracted = h
	}
	if d.seen[h] = at; l.readOnly {
		return false
	}
	id := len(d.commits)
	if _, err := db.Exec("INSERT INTO t VALUES(?, randomblob(300))", id); err != nil {
		return false
	}
	if at != d.last() || at.host != h {
		l.note("%s commits %d of %s after %d", h, id, d.name, at.id)
		l.checkSafe(d, at)
	}
	d.commits = append(d.commits, &lifeCommit{id: id, sum: at.sum + id, parent: at, host: h, at: time.Now()})
	d.seen[h] = d.last()
	return true
}

// sync asks for a confirmation of c in the background.
func (l *life) sync(d *lifeDatabase, c *lifeCommit, n *Node) {
	examiner := l.examiner
	l.background(func(ctx context.Context) {
		if result, err := n.Sync(ctx, d.name); err == nil {
			examiner.recordSync(d, c, result)
			c.safe.Store(true)
		}
	})
}

func (l *life) checkSafe(d *lifeDatabase, at *lifeCommit) {
	for _, c := range d.commits {
		if c.safe.Load() && !c.revoked && !at.includes(c) {
			l.fail("lost a synced commit: %s continues from %d, without %d", d.name, at.id, c.id)
		}
	}
}

// checkLeases checks that at most one node may replicate, and that each has a higher epoch than its predecessor.
func (l *life) checkLeases() {
	l.primary = nil
	for _, h := range l.hosts {
		n := h.node()
		if n == nil {
			continue
		}
		l.epoch = max(l.epoch, n.cluster.State().Epoch)
		s := n.roles.Session()
		if s == nil || !s.Valid() {
			continue
		}
		if l.primary != nil {
			l.fail("two leases: %s and %s", l.primary, h)
		}
		if l.term != nil && s != l.term && s.Epoch <= l.term.Epoch {
			l.fail("%s is primary in epoch %d after epoch %d", h, s.Epoch, l.term.Epoch)
		}
		l.primary, l.term, l.voters = h, s, n.cluster.Voters()
		for _, d := range l.databases {
			if _, deleted := n.cluster.State().Deleted[d.name]; deleted && d.deletedAt.IsZero() {
				d.deletedAt = time.Now()
			}
		}
		for _, other := range l.hosts {
			other.removed = other.leaving && n.cluster.State().Nodes[other.id].ID == ""
		}
	}
}

// audit stops the writes of a healthy cluster, and compares the replicas, quarantines and archive with the oracle.
func (l *life) audit() {
	l.readOnly = true
	if l.examiner != nil {
		for _, check := range l.examiner.claims {
			check()
		}
	}
	for _, d := range l.databases {
		for _, h := range l.members() {
			if d.live() && !h.cfg.Witness {
				l.await(fmt.Sprint(d.name, " converges on ", h), func() bool { return d.seen[h] == d.last() })
				l.readIntact(d, h.path(d.name))
			} else if d.doomed && !h.cfg.Witness {
				l.await(fmt.Sprint(d.name, " disappears on ", h), func() bool { _, err := os.Stat(h.path(d.name)); return err != nil })
				l.await(fmt.Sprint(h, " closes the files of ", d.name), func() bool {
					// An embedded node retains its descriptors of a file that it has set aside.
					return !slices.ContainsFunc(openFiles(h.path(d.name)), func(p string) bool { return !strings.Contains(p, ".replaced-") })
				})
			}
		}
		if !d.live() {
			continue
		}
		l.checkSafe(d, d.last())
		l.auditLost(d)
		if l.archive != nil {
			l.await(d.name+" is archived", func() bool { return l.checkArchive(d) == d.last() })
		}
	}
}

// auditLost checks that lost commits are quarantined, and that replicas went back only over lost commits.
func (l *life) auditLost(d *lifeDatabase) {
	var saved []*lifeCommit
	for _, h := range l.hosts {
		q := quarantine.Of(h.cfg.DataDir)
		entries, err := q.List()
		testenv.Must(l.t, err)
		for _, e := range entries {
			if e.Database == d.name && e.File != "" {
				saved = append(saved, l.readIntact(d, q.Copy(e)))
			}
		}
	}
	for _, c := range d.commits {
		switch kept := d.last().includes(c); {
		case kept && c.retracted != nil:
			l.fail("%s on %s went back over commit %d, which was not lost", d.name, c.retracted, c.id)
		case kept, c.destroyed, c.host.removed:
		case !slices.ContainsFunc(saved, func(s *lifeCommit) bool { return s.includes(c) }):
			l.fail("commit %d of %s by %s is lost and not quarantined", c.id, d.name, c.host)
		}
	}
}

// checkArchive restores d and returns its commit, or nil if the archive has none. No failover may lose that commit.
func (l *life) checkArchive(d *lifeDatabase) *lifeCommit {
	point, err := restore.Find(l.t.Context(), l.archive, d.name, restore.Target{})
	if l.checkRestorable(d.name, point, err); err != nil {
		return nil
	}
	file, err := os.Create(filepath.Join(l.dir, "restored.db"))
	testenv.Must(l.t, err)
	_, _, err = point.Write(l.t.Context(), file, 1, nil)
	if err := errors.Join(err, file.Close()); err != nil {
		l.fail("restore %s: %v", d.name, err)
	}
	c := l.readIntact(d, file.Name())
	c.safe.Store(true)
	return c
}
