package database

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pull"
)

func TestMergeEndsOnTheTimeline(t *testing.T) {
	t.Parallel()
	primary, s, app, stop := followed(t)
	defer stop()
	shared := primary.flush()
	app.Insert(4)
	discarded := primary.flush()
	f := NewFollower(s.d, &Upstream{Epoch: 2, Timeline: timelineOf(shared), Dial: func(string) pull.Dialer { return primary.dial() }})
	spool, err := pull.OpenSpool(s.d.spoolPath(), "app")
	testenv.Must(t, err)
	defer spool.Close()
	if _, err := f.fetchMerged(t.Context(), "n2", spool, discarded); !errors.Is(err, errOffTimeline) {
		t.Errorf("merge up to a discarded commit: %v", err)
	}
	// The next attempt resumes from the spool, and receives the source's current state instead of the requested one.
	if _, err := f.fetchMerged(t.Context(), "n2", spool, dbtest.At(2, discarded.TXID+1)); !errors.Is(err, errBehind) {
		t.Errorf("merge from a source that is behind: %v", err)
	}
}

func TestLogIsAppliedOnlyToItsOwnBackup(t *testing.T) {
	t.Parallel()
	s, _ := deposed(t)
	other := s.at(2)
	other.Checksum ^= 1
	for _, at := range []walstream.Position{other, dbtest.At(1, 99)} {
		if err := s.d.RebuildFromArchive(t.Context(), 1, &restore.Point{Position: at}); err == nil ||
			!strings.Contains(err.Error(), "does not lead") {
			t.Errorf("rebuild from %s: %v", at, err)
		}
	}
	resized := &walstream.Txn{Header: walstream.Header{Kind: walstream.KindPages, PageSize: 8192}, Pages: walstream.NoPages}
	if err := advanceFile(nil, &walstream.Header{PageSize: 4096}, nil, resized); err == nil {
		t.Error("pages of another size were applied")
	}
}

// Only the primary's response shows whether a position from before the retained history has lost commits.
func TestOldPositionIsNotJudgedWithoutThePrimary(t *testing.T) {
	t.Parallel()
	s, _ := deposed(t)
	line := timelineOf(s.at(2), dbtest.At(2, 9))
	f := NewFollower(s.d, &Upstream{Epoch: 3, Timeline: state.Timeline{Terms: line.Terms[2:]},
		LookupChecksum: func(context.Context, string, walstream.Checksum) (walstream.Position, error) {
			return walstream.Position{}, errCheck
		}})
	if _, _, err := f.settlingTimeline(t.Context()); !errors.Is(err, errCheck) {
		t.Errorf("got error %v", err)
	}
}

// A repair discards the log, so a power failure must find both the new pages and the log's new start.
func TestRepairIsDurableOnReturn(t *testing.T) {
	t.Parallel()
	primary, s, app, stop := followed(t)
	defer stop()
	app.Insert(4)
	last := primary.flush()
	testenv.Must(t, s.d.RestoreReplica(t.Context(), 1, primary.dial(), timelineOf()))
	if file, log := s.d.Replica().Durable(), s.d.TXLog.Durable("app"); file != last || log != last {
		t.Errorf("the file is durable at %s and the log at %s, want %s", file, log, last)
	}
}
