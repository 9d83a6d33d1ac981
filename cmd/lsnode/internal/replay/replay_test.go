package replay

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/dir"
	"github.com/lsnode/lsnode/internal/optional/rows"
	"github.com/lsnode/lsnode/testcluster/sqlarchive"
	"github.com/lsnode/lsnode/walstream"
)

// archive is built from steps, each of which is SQL or a command in lower case.
type archive struct {
	*sqlarchive.Builder
	t     *testing.T
	store store.Store
}

func newArchive(t *testing.T, steps ...string) archive {
	t.Helper()
	st, err := dir.New(t.TempDir(), nil)
	if err != nil {
		t.Fatal(err)
	}
	b, err := sqlarchive.New(t.Context(), st, filepath.Join(t.TempDir(), "db"), "CREATE TABLE t(id INTEGER PRIMARY KEY, v)")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { b.Close() })
	a := archive{b, t, st}
	a.run(steps...)
	return a
}

func (a archive) run(steps ...string) {
	a.t.Helper()
	for _, step := range steps {
		var command string
		var n walstream.TXID
		_, _ = fmt.Sscanf(step, "%s %d", &command, &n)
		var err error
		switch command {
		case "failover":
			err = a.Failover()
		case "snapshot":
			err = a.Snapshot()
		case "merge":
			err = a.Merge(n)
		case "expire":
			err = a.store.Delete(a.t.Context(), a.Folder.Key(layout.Segment{Min: n, Max: n}))
		case "resize":
			err = a.Restart("PRAGMA page_size=512; VACUUM")
		default:
			err = a.Commit(step)
		}
		if err == nil {
			err = a.Flush()
		}
		if err != nil {
			a.t.Fatalf("%s: %v", step, err)
		}
	}
}

func (a archive) timeline() *Timeline {
	a.t.Helper()
	end, err := restore.NewSource(a.store, sqlarchive.Name).Plan(a.t.Context(), restore.Target{})
	if err != nil {
		a.t.Fatal(err)
	}
	timeline, err := Open(a.t.Context(), a.store, end)
	if err != nil {
		a.t.Fatal(err)
	}
	return timeline
}

// play returns the events of a whole timeline, such as "2:c1" for row 1 created by transaction 2.
func play(t *testing.T, timeline *Timeline, o Options) (string, error) {
	file, err := NewTempFile(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	o.File = file.File
	player, err := timeline.Start(t.Context(), timeline.First(), o)
	if err != nil {
		return "", err
	}
	defer player.Close()
	var events []string
	err = player.Play(t.Context(), timeline.Last(), Visitor{
		Event: func(p Point, e rows.Event) error {
			events = append(events, fmt.Sprintf("%d:%s%d", p.TXID, e.Op, e.Rowid))
			return nil
		},
		Done: func(p Point) error {
			if p.Gap {
				events = append(events, fmt.Sprintf("gap:%d-%d", p.First, p.TXID))
			}
			return nil
		},
	})
	return strings.Join(events, " "), err
}

const (
	insert = "INSERT INTO t(v) VALUES(zeroblob(9000))"
	remove = "DELETE FROM t WHERE id = 1"
)

func TestReplayReportsEveryRestorePoint(t *testing.T) {
	for name, c := range map[string]struct {
		steps, afterListing []string
		want                string
	}{
		"finest segments":    {steps: []string{insert, remove, "merge 2", "snapshot"}, want: "2:c1 3:d1"},
		"failover":           {steps: []string{insert, "failover", "failover", insert, "snapshot", remove}, want: "2:c1 3:c2 4:d1"},
		"VACUUM":             {steps: []string{insert, insert, remove, "VACUUM", insert}, want: "2:c1 3:c2 4:d1 6:c3"},
		"migration":          {steps: []string{insert, "ALTER TABLE t ADD w", remove}, want: "2:c1 3:table altered0 4:d1"},
		"thinned out":        {steps: []string{insert, insert, "snapshot", insert, "merge 2", "expire 2", "expire 3", "expire 4"}, want: "3:c1 3:c2 4:c3"},
		"gap":                {steps: []string{insert, insert, "snapshot", remove, "expire 2"}, want: "3:c1 3:c2 gap:2-3 4:d1"},
		"page size":          {steps: []string{insert, "resize", remove}, want: "2:c1 gap:3-3 4:d1"},
		"expiry in a replay": {steps: []string{insert, insert, remove, "merge 2"}, afterListing: []string{"expire 3"}, want: "2:c1 4:d1 4:c2"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a := newArchive(t, c.steps...)
			timeline := a.timeline()
			a.run(c.afterListing...)
			var last restore.Progress
			if got, err := play(t, timeline, Options{Progress: func(p restore.Progress) { last = p }}); got != c.want || err != nil {
				t.Errorf("events = %q, %v, want %q", got, err, c.want)
			}
			if last.Bytes == 0 || last.Bytes != last.AllBytes {
				t.Errorf("the last progress is %+v, want completion", last)
			}
		})
	}
}

// plant copies a raw segment of epoch 1 from another archive.
func (a archive) plant(from archive, txid walstream.TXID) {
	key := from.Folder.Key(layout.Segment{Min: txid, Max: txid})
	body, object, err := from.store.Get(a.t.Context(), key, 0, -1)
	if err != nil {
		a.t.Fatal(err)
	}
	defer body.Close()
	data, err := io.ReadAll(body)
	if err == nil {
		err = a.store.Put(a.t.Context(), key, store.Bytes(data), object.Meta)
	}
	if err != nil {
		a.t.Fatal(err)
	}
}

func TestLateUploadOfADeposedPrimaryIsIgnored(t *testing.T) {
	a := newArchive(t, insert, "failover", insert, insert, "merge 3", "expire 3")
	a.plant(newArchive(t, insert, remove), 3)
	if got, err := play(t, a.timeline(), Options{}); got != "2:c1 4:c2 4:c3" || err != nil {
		t.Errorf("events = %q, %v, want three inserts", got, err)
	}
}

func TestSegmentOfAnotherHistoryIsRejected(t *testing.T) {
	a := newArchive(t, insert)
	a.plant(newArchive(t, "INSERT INTO t VALUES(1, randomblob(9000))", insert), 3)
	if got, err := play(t, a.timeline(), Options{}); got != "2:c1" || !errors.Is(err, restore.ErrDamaged) {
		t.Errorf("events = %q, %v, want the first insert and ErrDamaged", got, err)
	}
}

func TestStartChecksDiskSpace(t *testing.T) {
	if _, err := play(t, newArchive(t, insert).timeline(), Options{Copies: 1 << 45}); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("error = %v, want ENOSPC", err)
	}
}

func TestTimesAndTransactionsSelectRestorePoints(t *testing.T) {
	timeline := newArchive(t, insert, insert, insert, insert, "merge 3", "expire 3", insert).timeline()
	for txid, want := range []walstream.TXID{0, 1, 2, 2, 2, 5, 6, 6} {
		if got, err := timeline.At(t.Context(), sqlarchive.Time(walstream.TXID(txid))); got != want || err != nil {
			t.Errorf("At(time of %d) = %d, %v, want %d", txid, got, err, want)
		}
	}
	if before, after, err := timeline.Around(4, 4); before != 2 || after != 5 || err != nil {
		t.Errorf("Around(4, 4) = %d, %d, %v, want 2 and 5", before, after, err)
	}
}

// slowStore counts requests, and responds after 30 ms.
type slowStore struct {
	store.Store
	requests atomic.Int64
}

func (s *slowStore) Get(context.Context, string, int64, int64) (io.ReadCloser, store.Object, error) {
	s.requests.Add(1)
	time.Sleep(30 * time.Millisecond)
	return nil, store.Object{}, store.ErrNotFound
}

func TestPrefetchYieldsMoreBytesThanItsBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		one := step{Step: restore.Step{Folder: &restore.Folder{}, Object: restore.Object{Size: prefetchBytes / 4}}}
		if got := len(slices.Collect(prefetch(t.Context(), &slowStore{}, slices.Repeat([]step{one}, 10)))); got != 10 {
			t.Errorf("prefetch() yielded %d objects, want 10", got)
		}
	})
}

func TestPrefetchIsBoundedInRequestsAndBytes(t *testing.T) {
	for size, want := range map[int64]int64{1000: prefetchObjects, prefetchBytes / 4: 4, prefetchBytes + 1: 0} {
		synctest.Test(t, func(t *testing.T) {
			st := &slowStore{}
			one := step{Step: restore.Step{Folder: &restore.Folder{}, Object: restore.Object{Size: size}}}
			for range prefetch(t.Context(), st, slices.Repeat([]step{one}, 1000)) {
				time.Sleep(time.Hour)
				break
			}
			if got := st.requests.Load(); got != want {
				t.Errorf("%d objects of %d bytes were fetched ahead, want %d", got, size, want)
			}
		})
	}
}
