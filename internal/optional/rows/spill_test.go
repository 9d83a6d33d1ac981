package rows

import (
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

// spillEarly makes even small changes use temporary files, until the test ends.
func spillEarly(t *testing.T) {
	memory, length := spillMemory, runLength
	spillMemory, runLength = 300, 13
	t.Cleanup(func() { spillMemory, runLength = memory, length })
}

func TestRandomSpilled(t *testing.T) {
	testenv.Extended(t, "is slow")
	spillEarly(t)
	runRandomHistory(t, *first)
}

// TestEventOrder checks that events have the same fixed order with and without temporary files. Event IDs
// depend on that order.
func TestEventOrder(t *testing.T) {
	check := func(t *testing.T) {
		w := newFixture(t, 4096)
		w.ops("CREATE TABLE t(k PRIMARY KEY, v) WITHOUT ROWID; INSERT INTO t VALUES(2,0),(4,0),(5,0),(6,0),(7,0),(8,0),(9,0)")
		got := w.ops("DELETE FROM t WHERE k IN (5, 8); REPLACE INTO t VALUES(7,1),(3,1),(2,1),(1,1)")
		want := "d t [5 0]>[], d t [8 0]>[], c t []>[1 1], u t [2 0]>[2 1], c t []>[3 1], u t [7 0]>[7 1]"
		if got != want {
			t.Errorf("got %s\nwant %s", got, want)
		}
		checkKeyedOrder(t)
	}
	t.Run("memory", check)
	spillEarly(t)
	t.Run("disk", check)
}

// checkKeyedOrder checks the order of the events from [Keyed]: deletes, then updates, then creates. Deletes and
// updates are ordered by old rowid, and creates by new rowid.
func checkKeyedOrder(t *testing.T) {
	const n = 300
	table := &Table{Name: "t", Alias: -1, Primary: []int{0}}
	r := rand.New(rand.NewPCG(*first, 5))
	olds, news := r.Perm(n * 3 / 2)[:n], r.Perm(n * 3 / 2)[:n]
	row := func(key, version int) []Value {
		return []Value{{Kind: Text, Bytes: []byte(strconv.Itoa(key))}, {Kind: Real, Real: float64(key % 2 * version)}}
	}
	var got, deletes, updates, creates []string
	dir := t.TempDir()
	k := Keyed{TempDir: dir,
		Moved: func(_ *Table, from, to int64) { got = append(got, fmt.Sprint("moved", from, to)) },
		Emit:  func(e Event) error { got = append(got, fmt.Sprint(e.Op, e.Rowid, e.Before, e.After)); return nil }}
	for i, key := range olds {
		if err := k.Add(Event{Op: Update, Table: table, Rowid: int64(i), Before: row(key, 1), After: row(news[i], 2)}); err != nil {
			t.Fatal(err)
		}
		switch to := slices.Index(news, key); {
		case to < 0:
			deletes = append(deletes, fmt.Sprint(Delete, i, row(key, 1), []Value(nil)))
		case key%2 == 1:
			updates = append(updates, fmt.Sprint(Update, to, row(key, 1), row(key, 2)))
		case to != i:
			updates = append(updates, fmt.Sprint("moved", i, to))
		}
		if !slices.Contains(olds, news[i]) {
			creates = append(creates, fmt.Sprint(Create, i, []Value(nil), row(news[i], 2)))
		}
	}
	if err := k.Flush(); err != nil {
		t.Fatal(err)
	}
	if want := slices.Concat(deletes, updates, creates); !slices.Equal(got, want) {
		t.Errorf("seed %d:\n got %q\nwant %q", *first, got, want)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("files left: %v, %v", left, err)
	}
}

func liveHeap() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// TestMemoryIsBounded checks that a large change is not held in memory. It updates rows whose keys total 20 MB.
// When the first event is emitted, the live heap must have grown by at most 8 MiB.
func TestMemoryIsBounded(t *testing.T) {
	testenv.Extended(t, "is slow")
	for _, options := range []string{"", "WITHOUT ROWID"} {
		w := newFixture(t, 4096)
		w.must("CREATE TABLE t(k TEXT PRIMARY KEY, v) " + options)
		w.must("WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n WHERE i<2000) " +
			"INSERT INTO t SELECT i||hex(zeroblob(5000)), 2 FROM n")
		before, _ := readImage(t, w.path, w.size, nil)
		w.must("UPDATE t SET v=3")
		after, changed := readImage(t, w.path, w.size, before)
		tracker, err := New(before, w.size)
		if err != nil {
			t.Fatal(err)
		}
		start, grown, events := liveHeap(), int64(0), 0
		k := Keyed{Emit: func(Event) error {
			if events++; events == 1 {
				grown = liveHeap() - start
			}
			return nil
		}}
		err = errors.Join(tracker.Next(before, after, changed, k.Add), k.Flush())
		if err != nil || events != 2000 || grown > 8<<20 {
			t.Errorf("%q: %d events, the heap grew by %d MB, %v", options, events, grown>>20, err)
		}
		runtime.KeepAlive([]image{before, after})
	}
}

func TestSpillFailureIsReported(t *testing.T) {
	spillEarly(t)
	k := Keyed{TempDir: filepath.Join(t.TempDir(), "missing")}
	defer k.Close()
	err := k.Add(Event{Op: Create, Table: &Table{Alias: -1, Primary: []int{0}},
		After: []Value{{Kind: Blob, Bytes: make([]byte, 1000)}}})
	if !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("got %v", err)
	}
}
