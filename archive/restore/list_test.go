package restore_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/archivetest"
	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

// outline returns a listing as one line of JSON, with all sizes zeroed.
func outline(t *testing.T, l *restore.Listing) string {
	t.Helper()
	l.Bytes = 0
	for i := range l.Epochs {
		l.Epochs[i].Bytes = 0
		for j := range l.Epochs[i].Snapshots {
			l.Epochs[i].Snapshots[j].Bytes = 0
		}
	}
	b, err := json.Marshal(l)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func TestList(t *testing.T) {
	st := store.NewMemory(nil)
	archivetest.Build(t, st, "app", `
		epoch 1
		snapshot 2
		raw 3-3 4-6
		epoch 2 parent 1 branch 3
		raw 4-5
		epoch 4 parent 1 branch 3
		raw 6-7
		snapshot 9
		raw 10-10`)
	l, err := restore.NewSource(st, "app").List(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	want := `{"database":"app","objects":7,"bytes":0,"ranges":[` +
		`{"first":"0000000000000002","first_time":"2026-01-02T03:04:07Z","last":"0000000000000003","last_time":"2026-01-02T03:04:08Z","points":2},` +
		`{"first":"0000000000000009","first_time":"2026-01-02T03:04:14Z","last":"000000000000000a","last_time":"2026-01-02T03:04:15Z","points":2}],"epochs":[` +
		`{"epoch":"0000000000000001","node":"node","created":"2026-01-02T03:04:05Z","parent":"0000000000000000","branch":"0000000000000000","on_chain":true,"beyond":1,"first":"0000000000000003","last":"0000000000000006","segments":2,"bytes":0,"snapshots":[{"txid":"0000000000000002","time":"2026-01-02T03:04:07Z","bytes":0}]},` +
		`{"epoch":"0000000000000002","node":"node","created":"2026-01-02T03:04:05Z","parent":"0000000000000001","branch":"0000000000000003","on_chain":false,"beyond":0,"first":"0000000000000004","last":"0000000000000005","segments":1,"bytes":0,"snapshots":[]},` +
		`{"epoch":"0000000000000004","node":"node","created":"2026-01-02T03:04:05Z","parent":"0000000000000001","branch":"0000000000000003","on_chain":true,"beyond":0,"first":"0000000000000006","last":"000000000000000a","segments":2,"bytes":0,"snapshots":[{"txid":"0000000000000009","time":"2026-01-02T03:04:14Z","bytes":0}]}]}`
	if got := outline(t, l); got != want {
		t.Errorf("%s, want\n%s", got, want)
	}
}

func TestListTellsWhatIsMissing(t *testing.T) {
	for _, tt := range []struct{ name, script, remove, says string }{
		{"a hole at the end", "epoch 1\nsnapshot 1\nraw 2-3 6-6", "", "app/0000000000000001/0000/0000000000000004-….ltx"},
		{"no snapshot", "epoch 1\nraw 2-3", "", "there is no snapshot"},
		{"a parent's manifest", twoEpochs, "app/0000000000000001/epoch.json", "app/0000000000000001/epoch.json"},
		{"the manifest of an epoch that nobody reads", "epoch 1\nsnapshot 1\nepoch 2 parent 1 branch 1\nraw 2-2\nepoch 3 parent 1 branch 1\nraw 2-2", "app/0000000000000002/epoch.json", "app/0000000000000002/epoch.json"},
	} {
		st := store.NewMemory(nil)
		archivetest.Build(t, st, "app", tt.script)
		if tt.remove != "" {
			st.Corrupt(tt.remove, nil)
		}
		l, err := restore.NewSource(st, "app").List(t.Context())
		if err != nil || len(l.Problems) != 1 || !strings.Contains(l.Problems[0], tt.says) {
			t.Errorf("%s: %v %v", tt.name, l, err)
		}
	}
}

func TestDatabases(t *testing.T) {
	st := store.NewMemory(nil)
	for _, name := range []string{"b", "a"} {
		archivetest.Build(t, st, name, "epoch 1\nsnapshot 1")
	}
	for _, key := range []string{"cluster.json", "notes/readme.txt"} {
		if err := st.Put(t.Context(), key, store.Bytes(nil), nil); err != nil {
			t.Fatal(err)
		}
	}
	names, err := restore.Databases(t.Context(), st)
	if err != nil || strings.Join(names, " ") != "a b" {
		t.Errorf("%v %v", names, err)
	}
}

// Check finds inconsistencies between objects that are each intact.
func TestCheckComparesObjects(t *testing.T) {
	st := store.NewMemory(nil)
	archivetest.Build(t, st, "app", "epoch 1\nsnapshot 1\nraw 2-3\nepoch 2 parent 1 branch 3\nraw 4-5")
	other := store.NewMemory(nil)
	w := archivetest.New(t, other, "app", archivetest.Options{Seed: 9}, "epoch 1\nsnapshot 1\nraw 2-3\nepoch 2 parent 1 branch 3\nraw 4-5")
	source := restore.NewSource(st, "app")
	if checked, err := source.Check(t.Context(), 1, nil); err != nil || len(checked.Problems) != 0 || checked.Objects != 3 {
		t.Fatalf("%v %v", checked, err)
	}
	// Replace one segment, content and metadata, with the same segment from another database's archive. The
	// replacement is valid in itself but does not fit its neighbors.
	key := w.Key(1, 0, 2, 3)
	o, err := other.Stat(t.Context(), key)
	if err != nil {
		t.Fatal(err)
	}
	st.Corrupt(key, nil)
	if err := st.Put(t.Context(), key, store.Bytes(content(t, other, key)), o.Meta); err != nil {
		t.Fatal(err)
	}
	checked, err := source.Check(t.Context(), 1, nil)
	// Expect three problems. The replaced segment's checksums conflict with the preceding snapshot, with the
	// following segment, and with the next epoch's manifest.
	if err != nil || len(checked.Problems) != 3 {
		t.Errorf("%v %v", checked, err)
	}
	if _, _, err := inMemory(t, st, source, restore.Target{}); err == nil || !strings.Contains(err.Error(), key) {
		t.Errorf("restore: %v", err)
	}
}

func TestManySegments(t *testing.T) {
	testenv.Extended(t, "is slow")
	many := 2000
	if os.Getenv("LSNODE_LONG") != "" {
		many = 100_000
	}
	st := store.NewMemory(nil)
	w := archivetest.Build(t, st, "app", "epoch 1\nsnapshot 1")
	for n := 2; n <= many; n++ {
		w.Run(fmt.Sprintf("raw %d-%d", n, n))
	}
	source := restore.NewSource(st, "app")
	began := time.Now()
	l, err := source.List(t.Context())
	if err != nil || l.Objects != many || len(l.Ranges) != 1 || l.Ranges[0].Points != many {
		t.Fatalf("%+v %v", l, err)
	}
	t.Logf("%d objects listed in %s", many, time.Since(began))
	began = time.Now()
	got, result, err := inMemory(t, st, source, restore.Target{Time: archivetest.Time(walstream.TXID(many - 1))})
	if err != nil || result.Objects != many-1 || !bytes.Equal(got, w.At(1, walstream.TXID(many-1))) {
		t.Errorf("%+v %v", result, err)
	}
	t.Logf("restored in %s", time.Since(began))
}

// A restore must fail if one segment comes from a different database, even if only the checksum of the final
// result can reveal that.
func TestRestoreComparesTheResult(t *testing.T) {
	const script = "epoch 1\nsnapshot 4\nraw 3-6"
	st, other := store.NewMemory(nil), store.NewMemory(nil)
	archivetest.Build(t, st, "app", script)
	w := archivetest.New(t, other, "app", archivetest.Options{Seed: 10}, script)
	key := w.Key(1, 0, 3, 6)
	o, err := other.Stat(t.Context(), key)
	if err != nil {
		t.Fatal(err)
	}
	st.Corrupt(key, nil)
	if err := st.Put(t.Context(), key, store.Bytes(content(t, other, key)), o.Meta); err != nil {
		t.Fatal(err)
	}
	_, _, err = inMemory(t, st, restore.NewSource(st, "app"), restore.Target{})
	if !errors.Is(err, restore.ErrDamaged) || !strings.Contains(err.Error(), key+" has checksum ") {
		t.Errorf("%v", err)
	}
}

// Objects that retention deletes during a check are not reported as missing.
func TestCheckWhileObjectsGo(t *testing.T) {
	st := store.NewMemory(nil)
	w := archivetest.Build(t, st, "app", "epoch 1\nsnapshot 1\nraw 2-5 6-9\nsnapshot 9\nraw 10-12")
	old := []string{w.Key(1, layout.LevelRaw, 2, 5), w.Key(1, layout.LevelRaw, 6, 9), w.Key(1, layout.LevelSnapshot, 1, 1)}
	deleted := false
	checked, err := restore.NewSource(st, "app").Check(t.Context(), 1, func(restore.Progress) {
		if !deleted {
			deleted = true
			if err := st.Delete(t.Context(), old...); err != nil {
				t.Error(err)
			}
		}
	})
	if err != nil || len(checked.Problems) != 0 {
		t.Errorf("%+v, %v", checked, err)
	}
	if err := st.Delete(t.Context(), w.Key(1, layout.LevelSnapshot, 1, 9)); err != nil {
		t.Fatal(err)
	}
	if checked, err := restore.NewSource(st, "app").Check(t.Context(), 1, nil); err != nil || len(checked.Problems) == 0 {
		t.Errorf("without any snapshot: %+v, %v", checked, err)
	}
}
