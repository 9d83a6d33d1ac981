package archiver

import (
	"path"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store/sealed"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

func TestEverySegmentRecordsItsFirstCommit(t *testing.T) {
	t.Parallel()
	key := path.Join(t.TempDir(), "key")
	recipients, _, err := sealed.EnsureKey(key)
	testenv.Must(t, err)
	keys, err := sealed.LoadKeys(recipients, []string{key})
	testenv.Must(t, err)
	inWorld(t, func(w *world) {
		w.sealKeys = keys
		p := testPolicy()
		p.Segment, p.Compaction = 3*time.Second, []time.Duration{10 * time.Second, 30 * time.Second}
		w.newTerm(p)
		dated := map[walstream.TXID]bool{}
		for w.wal.Frame = 1; w.wal.Frame <= 120; w.wal.Frame++ {
			w.dated = w.wal.Frame > 20 && w.wal.Frame%7 != 0
			w.commit()
			dated[w.pos.TXID] = w.dated
			time.Sleep(time.Second)
		}
		_, err := w.archiver.Snapshot(w.t.Context(), testDB)
		testenv.Must(w.t, err)
		w.stop()
		folder, err := restore.NewSource(w.termStore, testDB).Folder(w.t.Context(), w.epoch)
		testenv.Must(w.t, err)
		levels := map[layout.Level]bool{}
		for _, segment := range folder.Objects {
			o, err := w.termStore.Stat(w.t.Context(), folder.Key(segment.Segment))
			testenv.Must(w.t, err)
			c, err := layout.ParseContents(o.Meta)
			testenv.Must(w.t, err)
			want := w.times[segment.Min]
			if levels[segment.Level] = true; segment.Level == layout.LevelSnapshot {
				want = time.Time{}
			}
			if wantDated := dated[segment.Min] && !want.IsZero(); !c.First.Equal(want) || c.Dated != wantDated {
				w.t.Errorf("%s records the first commit at %s (dated: %t), want %s (%t)", o.Key, c.First, c.Dated, want, wantDated)
			}
		}
		if len(levels) != 4 {
			w.t.Errorf("the archive has the levels %v, want raw segments, two merged levels and snapshots", levels)
		}
	})
}
