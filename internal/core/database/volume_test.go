package database

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/core/health"
	"github.com/lsnode/lsnode/internal/sys/durable"
	"github.com/lsnode/lsnode/internal/sys/volume"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
)

// unmount records the database's directory as a mount point, so that its volume is absent.
func (s *testNode) unmount() (mount func()) {
	record := filepath.Join(s.t.TempDir(), "1.json")
	err := durable.WriteJSON(record, map[string]any{"version": 1, "point": s.dir}, 0o600)
	testenv.Must(s.t, err)
	s.d.Volumes, err = volume.Open(filepath.Dir(record), s.d.Logger)
	testenv.Must(s.t, err)
	return func() { testenv.Must(s.t, os.Remove(record)) }
}

func TestNoFileIsUsedOrCreatedWithoutItsVolume(t *testing.T) {
	t.Parallel()
	s := newTestNode(t)
	s.unmount()
	if !s.d.AwaitsRestore() || !s.d.RestoreFailed() {
		t.Error("the database counts as available")
	}
	s.d.ReserveForRestore()
	if _, err := os.Lstat(s.path); err == nil {
		t.Fatal("a file was created beneath the mount point")
	}
	dbtest.CreateTable(t, s.path)
	if !s.d.Missing() {
		t.Error("a file beneath the mount point counts")
	}
	_, deleteErr := s.d.Delete(t.Context())
	_, _, fetchErr := s.d.fetch(t.Context(), s.dial(), timelineOf(), nil, 0)
	for operation, err := range map[string]error{
		"delete":  deleteErr,
		"fetch":   fetchErr,
		"open":    s.d.Open(t.Context(), true),
		"restore": s.d.prepareForReplica(),
		"follow":  (&Follower{Database: s.d}).runOnce(t.Context()),
		"lead":    (&Primary{Database: s.d}).restoreReserved(t.Context()),
	} {
		if sqlitedb.Refused(err) != health.AwaitsVolume {
			t.Errorf("%s: got error %v", operation, err)
		}
	}
}

func TestPrimaryDistrustsAVolumeThatArrivesInItsTerm(t *testing.T) {
	t.Parallel()
	s := newTestNode(t)
	check := func(sole bool, afterMount func()) error {
		r := NewPrimary(s.d, &Session{Sole: func() bool { return sole }})
		mount := s.unmount()
		if r.checkVolume() == nil {
			t.Error("the volume is not missed")
		}
		mount()
		afterMount()
		return r.checkVolume()
	}
	testenv.Must(t, check(false, func() {})) // there is no history to compare with
	dbtest.CreateTable(t, s.path)
	s.lead(1)()
	testenv.Must(t, check(true, func() {}))
	testenv.Must(t, check(false, func() { _, err := s.settle(timelineOf(), true); testenv.Must(t, err) }))
	if err := check(false, func() {}); !errors.Is(err, dbfile.ErrDisplaced) {
		t.Errorf("got error %v, want %v", err, dbfile.ErrDisplaced)
	}
}
