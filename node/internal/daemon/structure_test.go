package daemon

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/core/database/structure"
	"github.com/lsnode/lsnode/internal/core/health"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

// malformedProblem returns the node's problem about a malformed database, or the zero value.
func (r *testNode) malformedProblem() api.Finding {
	problems := r.status().Problems
	if i := slices.IndexFunc(problems, func(p api.Finding) bool { return strings.Contains(p.Message, "is malformed") }); i >= 0 {
		return problems[i]
	}
	return api.Finding{}
}

// wantDeep runs a deep verification, and checks its verdict and every node's structure.
func wantDeep(t *testing.T, c *api.Client, equal bool, state api.StructureState) {
	t.Helper()
	v, err := c.Verify(t.Context(), "app", true, time.Minute)
	testenv.Must(t, err)
	for _, n := range v.Nodes {
		if n.Equal != equal || n.Structure == nil || n.Structure.State != state {
			t.Fatalf("%s has equal = %t and the structure %+v, want %t and %s; error: %s", n.Node, n.Equal, n.Structure, equal, state, n.Error)
		}
		if n.Structure.Failing() != strings.Contains(n.Error, "is malformed") { // earlier commands print only the error
			t.Fatalf("%s has the structure %+v and the error %q", n.Node, n.Structure, n.Error)
		}
	}
}

func TestAuditFindsMalformedDatabaseAndRollbackClearsIt(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	virtualtest.Run(t, func(t *testing.T) {
		archive := "file://" + t.TempDir()
		w := newTrio(t, func(c *Config) { c.Archive, c.AuditInterval = archive, 5*time.Second })
		primary, epoch := w.primary(), w.epoch()
		client, followers := w.client(primary), w.others(primary)
		_, err := client.SyncArchived(t.Context(), "app", dbtest.Soon)
		testenv.Must(t, err)
		intact, _ := primary.node.Load().databases.Known("app").Progress.Position()
		for _, n := range followers {
			n.waitFor("the audit's check", func() bool { s := n.database("app").Structure; return s != nil && s.PassedTXID == intact.TXID.String() })
		}
		// Forgetting the last check makes the next one due.
		forget := func(n *trioNode) {
			testenv.Must(t, n.node.Load().databases.Known("app").Structure.Update(func(structure.Record) structure.Record {
				return structure.Record{}
			}))
		}
		forget(primary)

		dbtest.SQLite(t, primary.path, dbtest.ShareRootPage("a"))
		time.Sleep(15 * time.Second)
		if s := primary.database("app").Structure; s != nil {
			t.Errorf("the audit has checked a primary with followers: %+v", s)
		}
		if p := followers[0].malformedProblem(); p.Message != "" {
			t.Errorf("the audit has checked twice in one week: %+v", p)
		}
		forget(followers[0])
		followers[0].waitFor("the audit's finding", func() bool { return followers[0].malformedProblem().Message != "" })
		followers[0].waitFor("the checksums after the finding", func() bool {
			return followers[0].node.Load().databases.Known("app").Structure.Get().Replicated
		})

		wantDeep(t, client, false, api.StructureMalformed)
		for _, n := range w.nodes {
			p := n.malformedProblem()
			advice := fmt.Sprintf("lsnode restore app --txid %d -o", uint64(intact.TXID))
			if p.Kind != health.KindDamage || p.Transient || !strings.Contains(p.Remedy, advice) {
				t.Errorf("%s reports %+v, want the advice %q", n.cfg.Name, p, advice)
			}
			testenv.Must(t, w.client(n).Ready(t.Context()))
		}
		dbtest.SQLite(t, primary.path, "INSERT INTO t VALUES(1)")
		_, err = client.SyncArchived(t.Context(), "app", dbtest.Soon)
		testenv.Must(t, err)

		_, err = client.Rollback(t.Context(), "app", api.Point{TXID: intact.TXID}, false, dbtest.Soon)
		testenv.Must(t, err)
		for _, n := range w.nodes {
			n.waitFor("a check after the rollback", func() bool { return n.database("app").Structure.State == api.StructureOK })
		}
		if w.epoch() != epoch {
			t.Errorf("the finding has caused a failover from epoch %d to %d", epoch, w.epoch())
		}
	})
}

func TestPrimaryChecksStructureIfNoFollowerAudits(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	virtualtest.Run(t, func(t *testing.T) {
		w := newTrio(t, func(c *Config) {
			if c.Name == "n1" {
				c.AuditInterval = 5 * time.Second
			}
		})
		primary := w.primary()
		dbtest.SQLite(t, primary.path, dbtest.ShareRootPage("a"))
		// The primary may have checked before the others joined. Forgetting that makes the next check due.
		testenv.Must(t, primary.node.Load().databases.Known("app").Structure.Update(func(structure.Record) structure.Record {
			return structure.Record{}
		}))
		primary.waitFor("the audit's finding", func() bool { return primary.malformedProblem().Message != "" })
	})
}

// structureServer is a single server with an archive.
type structureServer struct {
	*testNode
	cfg  Config
	path string
}

// newStructureServer starts a server whose database has run the given statements.
func newStructureServer(t *testing.T, sql string, audit time.Duration) *structureServer {
	dir := t.TempDir()
	s := &structureServer{path: filepath.Join(dir, "app.db")}
	dbtest.CreateTable(t, s.path)
	dbtest.SQLite(t, s.path, sql)
	s.cfg = Config{Name: "n1", DataDir: filepath.Join(dir, "n1"), Databases: []Database{{Path: s.path}},
		Archive: "file://" + t.TempDir(), AuditInterval: audit, Embedded: true}
	s.start(t)
	return s
}

// start starts the server, and waits until it has archived all commits.
func (s *structureServer) start(t *testing.T) {
	t.Helper()
	s.testNode = start(t, s.cfg)
	s.waitServed("app")
	_, err := s.client().SyncArchived(t.Context(), "app", dbtest.Soon)
	testenv.Must(t, err)
}

func (s *structureServer) client() *api.Client {
	token, err := os.ReadFile(filepath.Join(s.cfg.DataDir, "cluster.token"))
	testenv.Must(s.t, err)
	return &api.Client{Address: strings.TrimPrefix(s.url, "http://"), HTTP: s.http, Token: strings.TrimSpace(string(token))}
}

func (s *structureServer) hasNotice(text string) bool {
	return slices.ContainsFunc(s.status().Notices, func(n api.Finding) bool { return strings.Contains(n.Message, text) })
}

func TestFindingSurvivesRestartsUntilItIsAccepted(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	virtualtest.Run(t, func(t *testing.T) {
		s := newStructureServer(t, dbtest.ShareRootPage("a"), -1)
		wantDeep(t, s.client(), false, api.StructureMalformed)
		found := s.database("app").Structure.At

		// The scan for this commit finds the known damage, which must not stop the backups.
		s.stop()
		dbtest.SQLite(t, s.path, "INSERT INTO t VALUES(1); PRAGMA wal_checkpoint(TRUNCATE)")
		time.Sleep(time.Minute)
		s.start(t)
		if p := s.malformedProblem(); !strings.Contains(p.Remedy, ".recover") {
			t.Errorf("after a restart, the problem is %+v, want the advice to run .recover", p)
		}
		s.waitFor("a check after the start", func() bool { return s.database("app").Structure.At != found })

		accepted, err := s.client().Accept(t.Context(), "app", dbtest.Soon)
		if err != nil || !slices.Equal(accepted.Malformed, []string{"app"}) {
			t.Fatalf("Accept() = %+v, %v", accepted, err)
		}
		s.stop()
		s.start(t)
		wantDeep(t, s.client(), true, api.StructureMalformed)
		if p := s.malformedProblem(); p.Message != "" || !s.hasNotice("has accepted") {
			t.Errorf("an accepted finding has the problem %+v and the notices %+v", p, s.status().Notices)
		}

		dbtest.SQLite(t, s.path, dbtest.ShareRootPage("b"))
		wantDeep(t, s.client(), false, api.StructureMalformed)
	})
}

func TestRestoreIsAdvisedOnlyWhileTheArchiveHasThePoint(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	virtualtest.Run(t, func(t *testing.T) {
		s := newStructureServer(t, "SELECT 1", 5*time.Second)
		s.waitFor("the audit's check of a single server", func() bool { return s.database("app").Structure != nil })
		dbtest.SQLite(t, s.path, dbtest.ShareRootPage("a"))
		wantDeep(t, s.client(), false, api.StructureMalformed)
		if p := s.malformedProblem(); !strings.Contains(p.Remedy, "lsnode restore app --txid 1 ") {
			t.Errorf("the problem is %+v, want the advice to restore", p)
		}
		s.stop()
		s.cfg.Archive = "file://" + t.TempDir() // starts with the malformed state
		s.start(t)
		s.waitFor("the advice to run .recover", func() bool { return strings.Contains(s.malformedProblem().Remedy, ".recover") })
	})
}

// position returns the position of the server's last commit.
func (s *structureServer) position() walstream.Position {
	at, err := s.node.Load().databases.Known("app").Flush(s.t.Context())
	testenv.Must(s.t, err)
	return at
}

// commit runs statements, and archives them. It returns the new restore point.
func (s *structureServer) commit(t *testing.T, sql string) walstream.TXID {
	dbtest.SQLite(t, s.path, sql)
	_, err := s.client().SyncArchived(t.Context(), "app", dbtest.Soon)
	testenv.Must(t, err)
	return s.position().TXID
}

// Each last pass lies inside a segment, so the advice must choose among the earlier restore points.
func TestAdviceNamesOnlyIntactRestorePoints(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	virtualtest.Run(t, func(t *testing.T) {
		s := newStructureServer(t, "SELECT 1", 24*time.Hour)
		s.stop()
		s.cfg.ArchivePolicy.Segment = time.Hour
		s.start(t)
		passThenDamage := func(sql string, want walstream.TXID) {
			t.Helper()
			dbtest.SQLite(t, s.path, sql)
			wantDeep(t, s.client(), true, api.StructureOK)
			s.commit(t, dbtest.ShareRootPage("a"))
			wantDeep(t, s.client(), false, api.StructureMalformed)
			if got := s.database("app").Structure.RestoreTXID; got != want.String() {
				t.Errorf("after %q, the advice is to restore %q, want %s", sql, got, want)
			}
		}
		s.waitFor("the first schema cookie", func() bool {
			return !s.node.Load().databases.Known("app").Structure.Get().CookieSince.IsZero()
		})
		intact := s.commit(t, "INSERT INTO t VALUES(1)")
		passThenDamage("INSERT INTO t VALUES(2)", intact)
		// The last restore point before this pass is the malformed state.
		passThenDamage("PRAGMA writable_schema=ON; DELETE FROM sqlite_schema WHERE name IN ('a', 'a2'); "+
			"PRAGMA writable_schema=RESET; CREATE TABLE repaired(v)", intact)
	})
}

func TestIndexOfWrongSizeIsReportedAndStopsNoBackup(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := newStructureServer(t, "SELECT 1", -1)
		wantAdvice := func(onRestore string) {
			t.Helper()
			wantDeep(t, s.client(), false, api.StructureMalformed)
			p := s.malformedProblem()
			advisesCheck := strings.Contains(p.Remedy, "integrity_check on the copy before any REINDEX")
			if !strings.Contains(p.Message, "index by_v") || !strings.Contains(p.Remedy, onRestore) || !advisesCheck {
				t.Errorf("the problem is %+v, want the index, the advice to check a copy, and %q", p, onRestore)
			}
		}
		wantDeep(t, s.client(), true, api.StructureOK)

		// The start scans the file for this commit, and meets the damage before any check has recorded it.
		s.stop()
		dbtest.SQLite(t, s.path, dbtest.ShortenIndex+"; PRAGMA wal_checkpoint(TRUNCATE)")
		s.start(t)
		wantAdvice("lsnode restore app --txid 1 ")
		s.commit(t, "INSERT INTO t VALUES(1)")

		// An earlier version passes such an index, so its pass proves nothing.
		testenv.Must(t, s.node.Load().databases.Known("app").Structure.Update(func(r structure.Record) structure.Record {
			r.Intact = []structure.Span{{From: r.Intact[0].From, To: r.Intact[0].To}}
			return r
		}))
		wantAdvice("no backup is known to be intact")

		s.commit(t, "REINDEX by_v")
		wantDeep(t, s.client(), true, api.StructureOK)
	})
}

func TestRollbackToMalformedStateIsFound(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	virtualtest.Run(t, func(t *testing.T) {
		s := newStructureServer(t, "SELECT 1", -1)
		rollBack := func(to walstream.TXID, want api.StructureState) {
			_, err := s.client().Rollback(t.Context(), "app", api.Point{TXID: to}, false, dbtest.Soon)
			testenv.Must(t, err)
			s.stop() // the check is still due after a restart
			s.start(t)
			s.waitFor("the check after a rollback", func() bool { got := s.database("app").Structure; return got != nil && got.State == want })
		}
		intact := s.position().TXID
		malformed := s.commit(t, dbtest.ShareRootPage("a"))
		rollBack(intact, api.StructureOK)
		rollBack(malformed, api.StructureMalformed)
	})
}

func TestImpossibleCheckIsShownAndFailsNothing(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := newStructureServer(t, "CREATE TABLE hashed(v, hash TEXT AS (hex(sha3(v))))", -1) // only the shell has sha3
		wantDeep(t, s.client(), true, api.StructureNotChecked)
		if problems := s.status().Problems; len(problems) > 0 || !s.hasNotice("is not checked: unknown function") {
			t.Errorf("the problems are %+v, and the notices %+v", problems, s.status().Notices)
		}
	})
}

// The disk may damage a page between the audit's checksums and its structure check. Depending on the file's timestamps,
// the node can also notice the test's write and repair the page first.
func TestFindingFromTheLocalDiskIsRepairedAndCleared(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	virtualtest.Run(t, func(t *testing.T) {
		w := newTrio(t)
		n := w.others(w.primary())[0]
		d := n.node.Load().databases.Known("app")
		n.waitFor("a checkpoint, before which the WAL would hide the damage", func() bool {
			header, ok := d.File.Index().Header()
			return ok && d.File.Index().Backfill() == header.MaxFrame
		})
		repairs := d.Counts.Repairs.Value()
		const secondPage = 4096
		_, err := d.File.Main().WriteAt(make([]byte, 4096), secondPage)
		testenv.Must(t, err)
		testenv.Must(t, d.Structure.Update(func(structure.Record) structure.Record {
			return structure.Record{Finding: "an earlier finding, which makes a check due"}
		}))
		n.waitFor("a repair and a passing check", func() bool {
			return d.Counts.Repairs.Value() > repairs && n.database("app").Structure.State == api.StructureOK
		})
	})
}
