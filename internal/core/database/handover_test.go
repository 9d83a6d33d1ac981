package database

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"golang.org/x/sys/unix"
)

func always() bool { return true }

// onSmallDisk returns a test node whose database is on its own small file system. The fill function uses up all
// the space, and the free function releases it. The test is skipped unless it can mount a file system, which
// needs root.
func onSmallDisk(t *testing.T) (s *testNode, fill, free func()) {
	t.Helper()
	disk := t.TempDir()
	if err := unix.Mount("tmpfs", disk, "tmpfs", 0, "size=4m"); err != nil {
		testenv.Missing(t, testenv.Root, "mount a small file system: %v", err)
	}
	t.Cleanup(func() { _ = unix.Unmount(disk, unix.MNT_DETACH) })
	s = newTestNode(t)
	s.close()
	s.path = filepath.Join(disk, "app.db")
	s.open()
	ballast := filepath.Join(disk, "ballast")
	fill = func() {
		if err := os.WriteFile(ballast, make([]byte, 4<<20), 0o600); !errors.Is(err, unix.ENOSPC) {
			t.Fatalf("fill the disk: %v", err)
		}
	}
	return s, fill, func() { testenv.Must(t, os.Remove(ballast)) }
}

// If a full disk keeps one database from being made read-only, the switchover is undone for all databases.
// Connected applications can then write again, and the primary logs their commits. Once there is space, the
// next switchover succeeds.
func TestHandoverFails(t *testing.T) {
	t.Parallel()
	full, fill, free := onSmallDisk(t)
	sites := []*testNode{newTestNode(t), full}
	var all []*Database
	var apps []*dbtest.Application
	var terms []*Session
	for _, s := range sites {
		dbtest.CreateTable(t, s.path)
		term := &Session{Epoch: 1, Valid: always, AfterSwitchover: true, Sole: func() bool { return false }}
		s.leadAs(term)
		app := dbtest.NewApplication(t, s.path)
		// Grow the WAL, so that the commit that marks the database read-only needs new disk space.
		app.Run("CREATE TABLE u(a); INSERT INTO u VALUES(zeroblob(200000));")
		all, apps, terms = append(all, s.d), append(apps, app), append(terms, term)
	}
	hand := func() error {
		h := &terms[0].Phase // takes the locks of both databases
		testenv.Must(t, h.Drain(t.Context(), all))
		for _, term := range terms {
			testenv.Must(t, errors.Join(term.Phase.BeginSwitchover(), term.Phase.BeginFence(t.Context())))
		}
		err := h.Fence(t.Context(), true)
		if err != nil {
			for _, term := range terms {
				testenv.Must(t, errors.Join(term.Phase.Undo(always), term.Phase.Resume()))
			}
		}
		return err
	}
	fill()
	for range 2 {
		if err := hand(); !errors.Is(err, unix.ENOSPC) {
			t.Fatalf("close a database on a full disk: %v", err)
		}
	}
	free()
	for i, s := range sites {
		before := s.d.TXLog.Last("app").TXID
		apps[i].Insert(1)
		s.reach(before + 1)
		s.until("is primary", func() bool { return s.status().State == api.StatePrimary })
		if _, ok := s.d.Handover.Covers(dbfile.Clock()); ok {
			t.Error("it counts as handed over")
		}
	}
	testenv.Must(t, hand())
	for _, s := range sites {
		if marked, err := s.d.HasFenceMark(); !marked || err != nil || s.status().State != api.StateFenced {
			t.Errorf("handed over: marked %t, %v: %+v", marked, err, s.status())
		}
	}
}

// TestHandoverCoversOnlyCapturedCommits checks Handover.Covers, which uses a commit's start time to determine
// whether a switchover passed the commit to the next primary. A time before the database became read-only must
// qualify, and a later time must not. If the database file was replaced, neither qualifies.
func TestHandoverCoversOnlyCapturedCommits(t *testing.T) {
	t.Parallel()
	for _, replace := range []bool{false, true} {
		s := newTestNode(t)
		dbtest.CreateTable(t, s.path)
		term := &Session{Epoch: 1, Valid: always, AfterSwitchover: true, Sole: func() bool { return false },
			HandOver: func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }}
		s.leadAs(term)
		begun := dbfile.Clock()
		if replace {
			dbtest.CreateTable(t, s.path+".new")
			testenv.Must(t, os.Rename(s.path+".new", s.path))
			s.until("notices the new file", func() bool { return s.status().State == api.StateRefused })
		}
		h := &term.Phase
		testenv.Must(t, h.BeginSwitchover())
		testenv.Must(t, h.Drain(t.Context(), []*Database{s.d}))
		testenv.Must(t, h.BeginFence(t.Context()))
		testenv.Must(t, h.Fence(t.Context(), true))
		if _, covered := s.d.Handover.Covers(begun); covered == replace {
			t.Errorf("file replaced: %t, but the commit counts as handed over: %t", replace, covered)
		}
		if _, covered := s.d.Handover.Covers(dbfile.Clock() + int64(time.Second)); covered {
			t.Error("a commit after the fence counts as handed over")
		}
	}
}
