package database

import (
	"errors"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/pull"
)

// fetchMerged fetches the primary's newest pages into the follower's spool. It returns how many the spool holds when it
// is opened again.
func (p *hotPair) fetchMerged() (held int, err error) {
	open := func() *pull.Spool {
		spool, err := pull.OpenSpool(p.s.d.spoolPath(), "app")
		testenv.Must(p.s.t, err)
		return spool
	}
	spool := open()
	_, err = p.follower(true).fetchMerged(p.s.t.Context(), "n2", spool, p.primary.d.TXLog.Last("app"))
	testenv.Must(p.s.t, spool.Close())
	spool = open()
	defer spool.Close()
	return int(spool.Held()), err
}

// Pages in the spool would make the next attempt compare pages, which overwrites the difference without a quarantine.
func TestMergeLeavesADivergedReplicaToTheReplay(t *testing.T) {
	t.Parallel()
	p := newHotPair(t)
	p.overwrite(1)
	const untouched = 2 // the page of table t
	p.s.d.Table.Set(untouched, p.s.d.Table.Get(untouched)^2)
	if held, err := p.fetchMerged(); !errors.Is(err, pull.ErrChecksum) || held > 0 {
		t.Errorf("got error %v, and the spool holds %d pages", err, held)
	}
}

func TestResumedMergeRejectsAnotherPageSize(t *testing.T) {
	t.Parallel()
	p := newHotPair(t)
	p.overwrite(1)
	if held, err := p.fetchMerged(); err != nil || held == 0 {
		t.Fatalf("the spool holds %d pages: %v", held, err)
	}
	p.primary = newTestNode(t)
	dbtest.SQLite(t, p.primary.path, "PRAGMA page_size=8192; PRAGMA journal_mode=WAL; CREATE TABLE t(a)")
	p.primary.lead(1)
	p.primary.reach(1)
	if _, err := p.fetchMerged(); err == nil || !strings.Contains(err.Error(), "page size has changed") {
		t.Errorf("got error %v", err)
	}
}
