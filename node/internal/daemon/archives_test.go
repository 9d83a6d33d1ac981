package daemon

import (
	"log/slog"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/owner"
	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// newDestination returns a second, empty archive with the same cluster ID and token.
func (k *testArchive) newDestination() *testArchive {
	other := newTestArchive(k.t)
	other.cluster, other.token = k.cluster, k.token
	return other
}

// makeUnavailable replaces the archive directory with a regular file. The returned function restores the
// directory.
func (k *testArchive) makeUnavailable() (back func()) {
	k.t.Helper()
	testenv.Must(k.t, os.Rename(k.dir, k.dir+"-disk"))
	testenv.Must(k.t, os.WriteFile(k.dir, nil, 0o600))
	return func() {
		k.t.Helper()
		testenv.Must(k.t, os.Remove(k.dir))
		testenv.Must(k.t, os.Rename(k.dir+"-disk", k.dir))
	}
}

// A cluster can archive to two destinations, and each can restore every committed row. A destination that is
// added later receives all existing data. While one destination is unavailable, archiving to the other
// continues. The unavailable one catches up when it returns.
func TestTwoDestinations(t *testing.T) { virtualtest.Run(t, testTwoDestinations) }

func testTwoDestinations(t *testing.T) {
	a := newTestArchive(t)
	b := a.newDestination()
	cfg := a.config()
	dbtest.CreateTable(t, cfg.Databases[0].Path)
	var committed []string
	commit := func() {
		t.Helper()
		id := strconv.Itoa(len(committed) + 1)
		dbtest.SQLite(t, cfg.Databases[0].Path, "INSERT INTO t VALUES("+id+")")
		committed = append(committed, id)
	}
	begin := func() *testNode {
		t.Helper()
		n := start(t, cfg)
		n.waitFor("a term as primary", func() bool { return n.state("app") == api.StatePrimary })
		return n
	}
	n := begin()
	commit()
	n.stop()
	a.wantArchived(strings.Join(committed, " "))

	cfg.ArchiveAlso = []string{"file://" + b.dir}
	n = begin()
	n.waitFor("the second place has all", func() bool {
		return n.metric(`lsnode_archive_place_backlog_transactions{database="app",place="file://`+b.dir+`"}`) == 0
	})
	back := a.makeUnavailable()
	for range 3 {
		commit()
		if _, err := a.client(n).SyncArchived(t.Context(), "app", dbtest.Soon); err != nil {
			t.Fatalf("one place is there: %v", err)
		}
	}
	b.wantArchived(strings.Join(committed, " "))
	n.waitFor("word of the one that is away", func() bool {
		s := n.status().Archive
		return s.State == api.ArchiveFailing && len(s.Places) == 2 && s.Places[0].State == api.ArchiveFailing && s.Places[1].State == api.ArchiveOK &&
			s.Databases[0].TXID == s.Places[1].Databases[0].TXID && s.Databases[0].Backlog == 0
	})
	back()
	commit()
	n.waitFor("both have all", func() bool {
		s := n.status().Archive
		return s.State == api.ArchiveOK && s.Places[0].Databases[0].Backlog == 0 && s.Places[1].Databases[0].Backlog == 0
	})
	n.stop()
	for _, place := range []*testArchive{a, b} {
		place.wantArchived(strings.Join(committed, " "))
	}

	cfg.Archive, cfg.ArchiveAlso = cfg.ArchiveAlso[0], nil
	n = begin()
	commit()
	n.stop()
	b.wantArchived(strings.Join(committed, " "))
	a.wantArchived(strings.Join(committed[:len(committed)-1], " "))
}

// Each archive destination stores a proof of ownership that is derived from the cluster token. A token rotation
// must update all these proofs, so it waits for a destination that is unavailable.
func TestRotationWaitsForAllDestinations(t *testing.T) {
	virtualtest.Run(t, testRotationWaitsForAllDestinations)
}

func testRotationWaitsForAllDestinations(t *testing.T) {
	a := newTestArchive(t)
	b := a.newDestination()
	cfg := a.config()
	cfg.ArchiveAlso = []string{"file://" + b.dir}
	dbtest.CreateTable(t, cfg.Databases[0].Path)
	n := start(t, cfg)
	for i := range 2 {
		n.waitFor("both places are the cluster's", func() bool {
			s := n.status().Archive
			return len(s.Places) == 2 && len(s.Places[i].Databases) == 1 && s.Places[i].Databases[0].TXID != ""
		})
	}
	back := b.makeUnavailable()
	next, done := secure.NewToken(), make(chan error, 1)
	go func() {
		_, err := a.client(n).RotateToken(t.Context(), api.Rotate{Token: next.Reveal()}, dbtest.Soon)
		done <- err
	}()
	n.waitFor("word of what is waited for", func() bool {
		r := n.status().Token.Rotation
		return r != nil && r.Archive && strings.Contains(r.ArchiveError, b.dir)
	})
	back()
	testenv.Must(t, <-done)
	for _, k := range []*testArchive{a, b} {
		if own, err := owner.Read(t.Context(), k.store); err != nil || !own.ProvedBy(next.ArchiveKey()) || own.ProvedBy(k.token.ArchiveKey()) {
			t.Errorf("%s is proved by other tokens: %v", k.dir, err)
		}
	}
}

// When a lost cluster is restored from two archive destinations, the newest readable data is used. Both
// destinations must then record the same epoch floor. The lost cluster started below that epoch, so its
// surviving nodes may no longer write there. A destination that returns with newer commits is left unchanged, also by a
// token rotation.
//
// The restore fails if the only readable destination is empty, or if a destination belongs to another cluster.
func TestBootstrapFromDestinations(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	t.Parallel()
	for _, tt := range []struct {
		name string
		a, b func(*testArchive)
		away bool   // the first destination is unavailable
		rows string // expected rows; "" if the bootstrap must fail
		says string
	}{
		{name: "the second is newer", a: fillOlder, b: fillNewer, rows: "1 2"},
		{name: "the first is newer", a: fillNewer, b: fillOlder, rows: "1 2"},
		{name: "the older one is away", a: fillOlder, b: fillNewer, away: true, rows: "1 2"},
		{name: "the newer one is away", a: fillNewer, b: fillOlder, away: true, rows: "1", says: "that this cluster lacks"},
		{name: "the second is new", a: fillOlder, b: func(*testArchive) {}, rows: "1"},
		{name: "one is away, the other says nothing", a: fillOlder, b: func(*testArchive) {}, away: true, says: "cannot determine whether"},
		{name: "the second is another cluster's", a: fillOlder, b: func(k *testArchive) {
			k.token = secure.NewToken()
			fillOlder(k)
		}, says: owner.ErrForeign.Error()},
	} {
		virtualtest.RunSub(t, tt.name, func(t *testing.T) {
			a := newTestArchive(t)
			b := a.newDestination()
			tt.a(a)
			tt.b(b)
			cfg := a.config()
			cfg.ArchiveAlso = []string{"file://" + b.dir}
			back := func() {}
			if tt.away {
				back = a.makeUnavailable()
			}
			if tt.rows == "" {
				if err := tryBootstrap(t, cfg); err == nil || !strings.Contains(err.Error(), tt.says) {
					t.Errorf("begun with %v, want %q", err, tt.says)
				}
				return
			}
			n := a.wantPrimary(cfg, "app", cfg.Databases[0].Path, tt.rows)
			back()
			if tt.says != "" {
				n.stopMayFail = true
				n.waitFor("a refusal", func() bool { return strings.Contains(n.status().Archive.Places[0].Reason, tt.says) })
				if _, err := a.client(n).RotateToken(t.Context(), api.Rotate{}, 5*time.Second); err == nil {
					t.Error("the token was rotated")
				}
				if own, err := owner.Read(t.Context(), a.store); err != nil || own.Epoch != 0 || !own.ProvedBy(a.token.ArchiveKey()) {
					t.Errorf("the record has changed: %+v, %v", own, err)
				}
				return
			}
			var floors [2]uint64
			n.waitFor("one floor", func() bool {
				for i, k := range []*testArchive{a, b} {
					own, err := owner.Read(t.Context(), k.store)
					if err != nil {
						return false
					}
					floors[i] = own.Floor
				}
				return floors[0] == floors[1]
			})
			if floors[0] < 1_000_000 {
				t.Errorf("the archives go on above epochs %d", floors)
			}
		})
	}
}

func fillOlder(k *testArchive) {
	k.claim()
	k.addSnapshot("app", 7, 9, "INSERT INTO t VALUES(1)")
}

func fillNewer(k *testArchive) {
	k.claim()
	k.addSnapshot("app", 7, 12, "INSERT INTO t VALUES(1),(2)")
}

// A destination that was unavailable during two recoveries is used again, unless it has a commit that they lacked.
func TestDestinationThatMissedTwoRecoveries(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	for _, ahead := range []bool{false, true} {
		t.Run("ahead="+strconv.FormatBool(ahead), func(t *testing.T) {
			virtualtest.Run(t, func(t *testing.T) { testDestinationThatMissedTwoRecoveries(t, ahead) })
		})
	}
}

func testDestinationThatMissedTwoRecoveries(t *testing.T, ahead bool) {
	a := newTestArchive(t)
	b := a.newDestination()
	commit := func(cfg Config, row string) *testNode {
		n := start(t, cfg)
		n.waitFor("a term as primary", func() bool { return n.state("app") == api.StatePrimary })
		dbtest.SQLite(t, cfg.Databases[0].Path, "INSERT INTO t VALUES("+row+")")
		return n
	}
	cfg := a.config()
	cfg.ArchiveAlso = []string{"file://" + b.dir}
	dbtest.CreateTable(t, cfg.Databases[0].Path)
	n := commit(cfg, "1")
	n.waitFor("both destinations", func() bool { return n.status().Archive.State == api.ArchiveOK })
	n.stop()
	if cfg.ArchiveAlso = nil; ahead {
		cfg.Archive = "file://" + b.dir
	}
	commit(cfg, "2").stop()

	cfg = a.config()
	commit(cfg, "3").stop()
	commit(cfg, "4").stop() // the first recovery's start is now two manifests back
	cfg = a.config()
	commit(cfg, "5").stop()
	cfg.ArchiveAlso = []string{"file://" + b.dir}
	n = commit(cfg, "6")
	if ahead {
		n.waitFor("the refusal", func() bool { return strings.Contains(n.get("/v1/status"), "replace this URL with an empty") })
		b.wantArchived("1 2")
		return
	}
	n.waitFor("the second destination", func() bool {
		return n.metric(`lsnode_archive_place_backlog_transactions{database="app",place="file://`+b.dir+`"}`) == 0
	})
	n.stop()
	b.wantArchived("1 2 3 4 5 6")
}

// A destination that missed a recovery lists the host's old address, at which the recovered node itself now responds.
func TestRecoveredNodeRecognizesItsOldAddress(t *testing.T) {
	t.Parallel()
	a := newTestArchive(t)
	b, listen := a.newDestination(), freeAddress(t)
	both := func(cfg Config, row int) {
		cfg.ArchiveAlso = []string{"file://" + b.dir}
		cfg.Listen, cfg.HTTP, cfg.Logger = listen, "127.0.0.1:0", slog.New(slog.DiscardHandler)
		n := startWith(t, cfg)
		n.waitFor("a term as primary", func() bool { return n.state("app") == api.StatePrimary })
		dbtest.SQLite(t, cfg.Databases[0].Path, "PRAGMA busy_timeout=20000; INSERT INTO t VALUES("+strconv.Itoa(row)+")")
		synced, err := a.client(n).SyncArchived(t.Context(), "app", dbtest.Soon)
		testenv.Must(t, err)
		n.waitFor("both destinations", func() bool { // an archived sync needs only one
			s := n.status().Archive
			return s.State == api.ArchiveOK && s.Places[0].Databases[0].TXID >= synced.TXID && s.Places[1].Databases[0].TXID >= synced.TXID
		})
		n.stop()
	}
	lost, recovered := a.config(), a.config()
	dbtest.CreateTable(t, lost.Databases[0].Path)
	both(lost, 1)
	a.runOnce(recovered, 2)
	recovered.Advertise = strings.Replace(listen, "127.0.0.1", "localhost", 1)
	both(recovered, 3)
	b.wantArchived("1 2 3")
}
