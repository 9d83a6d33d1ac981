package archiver

import (
	"slices"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/archivetest"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/walstream"
)

func TestRetentionKeepsHistoryBeforeEpochWithoutParent(t *testing.T) {
	const before = "epoch 1\nsnapshot 1\nepoch 2 parent 1 branch 1\nsnapshot 2\nepoch 3 parent 2 branch 2\nraw 3-3\n" +
		"epoch 4 parent 3 branch 3\nraw 4-4\nepoch 5 after 4 branch 8\n"
	for name, tt := range map[string]struct {
		last    string
		young   walstream.Epoch // the first epoch whose objects are within the retention period
		expired []walstream.Epoch
	}{
		"the first snapshot is missing": {"", 6, []walstream.Epoch{1}},
		"a young folder needs old ones": {"snapshot 9", 4, []walstream.Epoch{1}},
		"all earlier folders are old":   {"snapshot 9", 5, []walstream.Epoch{4, 3, 2, 1}},
	} {
		st, now := store.NewMemory(nil), time.Now().AddDate(1, 0, 0)
		archivetest.Build(t, st, "app", before+tt.last)
		folders, _, err := listFolders(t.Context(), st, "app")
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range folders[tt.young-1:] {
			for _, level := range f.levels {
				for i := range level {
					level[i].Written = now
				}
			}
		}
		ranges, _ := sweepable(sweepPolicy(), exemptions{}, folders, now)
		var expired []walstream.Epoch
		for _, r := range ranges {
			expired = append(expired, r.Epoch)
		}
		if !slices.Equal(expired, tt.expired) {
			t.Errorf("%s: epochs %v expire, want %v", name, expired, tt.expired)
		}
	}
}

// The rollback that undoes a replaced file needs the state just before it, even if both are archived together.
func TestStateBeforeUncountedTransactionIsARestorePoint(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.newTerm(testPolicy())
		w.run(4*time.Second, 2*time.Second)
		w.stop()
		w.archiver = nil
		w.commit()
		w.commit()
		pre := w.pos
		w.set(1)
		w.pos.TXID, w.pos.Checksum = pre.TXID+1, w.sum()
		w.append(&walstream.Txn{
			Header: walstream.Header{Database: testDB, Kind: walstream.KindPages, PageSize: testPageSize, PageCount: w.count,
				Time: now(), Pre: pre, Post: w.pos, Uncounted: true},
			Pages: func(yield func(walstream.Page, error) bool) { yield(walstream.Page{No: 1, Data: w.pages[1]}, nil) },
		})
		w.remember()
		w.newTerm(testPolicy())
		w.run(time.Minute, time.Second)
		w.wantRestored(restore.Target{TXID: pre.TXID}, pre.TXID)
	})
}
