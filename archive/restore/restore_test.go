package restore_test

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/superfly/ltx"

	"github.com/lsnode/lsnode/archive/archivetest"
	"github.com/lsnode/lsnode/archive/ltxfile"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/dir"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// twoEpochs is an archivetest script in which epoch 3 continues from transaction 10 of epoch 1. Epoch 1's
// deposed primary also archived transactions 11 and 12, which a default restore must ignore.
const twoEpochs = `
	epoch 1
	snapshot 1
	raw 2-3 4-4 5-9 10-10 11-12
	30s 2-4 5-10
	snapshot 4
	epoch 3 parent 1 branch 10
	raw 11-11 12-15 16-16
	30s 11-15
	snapshot 12
	raw 17-20
`

// restoreTo restores into a new file and returns its content.
func restoreTo(t *testing.T, st store.Store, source *restore.Source, target restore.Target, o restore.FileOptions) ([]byte, restore.Result, error) {
	t.Helper()
	plan, err := source.Plan(t.Context(), target)
	if err != nil {
		return nil, restore.Result{}, err
	}
	path := filepath.Join(t.TempDir(), "out.db")
	result, err := restore.File(t.Context(), st, plan, path, o)
	left, _ := filepath.Glob(filepath.Join(filepath.Dir(path), ".*"))
	if len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
	if err != nil {
		if _, there := os.Lstat(path); there == nil {
			t.Errorf("after %v there is something at the target", err)
		}
		return nil, result, err
	}
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return b, result, nil
}

// stores returns one empty store of each kind under test.
func stores(t *testing.T) map[string]store.Store {
	d, err := dir.New(t.TempDir(), nil)
	if err != nil {
		t.Fatal(err)
	}
	return map[string]store.Store{"memory": store.NewMemory(nil), "directory": d, "encrypted": encrypted(t, store.NewMemory(nil))}
}

func TestRestoreEveryBoundary(t *testing.T) {
	for name, st := range stores(t) {
		t.Run(name, func(t *testing.T) {
			w := archivetest.Build(t, st, "app", twoEpochs)
			source := restore.NewSource(st, "app")
			for _, tt := range []struct{ ask, want walstream.TXID }{
				{1, 1}, {2, 1}, {3, 3}, {4, 4}, {8, 4}, {9, 9}, {10, 10}, {11, 11}, {13, 12}, {15, 15}, {16, 16}, {19, 16}, {20, 20}, {0, 20},
			} {
				table := pagesum.New(512)
				var last restore.Progress
				o := restore.FileOptions{Options: restore.Options{Sums: table.Set, Progress: func(p restore.Progress) { last = p }}}
				got, result, err := restoreTo(t, st, source, restore.Target{TXID: tt.ask, Before: true}, o)
				if err != nil {
					t.Errorf("to %d: %v", tt.ask, err)
					continue
				}
				if !bytes.Equal(got, w.At(3, tt.want)) {
					t.Errorf("to %d: not the database at %d", tt.ask, tt.want)
				}
				if want := w.Position(3, tt.want); result.Position != want && !(tt.want <= 10 && result.Position.TXID == want.TXID) {
					t.Errorf("to %d: at %s, want %s", tt.ask, result.Position, want)
				}
				if !result.Time.Equal(archivetest.Time(tt.want)) {
					t.Errorf("to %d: of %s, want %s", tt.ask, result.Time, archivetest.Time(tt.want))
				}
				if table.Checksum() != result.Position.Checksum || table.PageCount() != result.Pages {
					t.Errorf("to %d: the page checksums make %s of %d pages, want %s of %d", tt.ask, table.Checksum(), table.PageCount(), result.Position.Checksum, result.Pages)
				}
				if last.Objects != last.AllObjects || last.Bytes != last.AllBytes || last.Objects != result.Objects {
					t.Errorf("to %d: progress ends at %+v", tt.ask, last)
				}
			}
		})
	}
}

func TestRestoreToATime(t *testing.T) {
	for name, st := range stores(t) {
		t.Run(name, func(t *testing.T) {
			w := archivetest.Build(t, st, "app", twoEpochs)
			source := restore.NewSource(st, "app")
			for _, tt := range []struct {
				after time.Duration
				want  walstream.TXID
			}{
				{time.Second, 1}, {2999 * time.Millisecond, 1}, {3 * time.Second, 3}, {9 * time.Second, 9}, {10900 * time.Millisecond, 10},
				{11 * time.Second, 11}, {14 * time.Second, 12}, {19 * time.Second, 16}, {time.Hour, 20},
			} {
				got, _, err := inMemory(t, st, source, restore.Target{Time: archivetest.Origin.Add(tt.after)})
				if err != nil || !bytes.Equal(got, w.At(3, tt.want)) {
					t.Errorf("%s after the origin: not the database at %d: %v", tt.after, tt.want, err)
				}
			}
			_, _, err := restoreTo(t, st, source, restore.Target{Time: archivetest.Origin}, restore.FileOptions{})
			if !errors.Is(err, restore.ErrTooEarly) || !strings.Contains(err.Error(), "2026-01-02T03:04:06Z") {
				t.Errorf("before everything: %v", err)
			}
		})
	}
}

func TestPlanReadsTheFewest(t *testing.T) {
	st := store.NewMemory(nil)
	archivetest.Build(t, st, "app", twoEpochs)
	source := restore.NewSource(st, "app")
	for _, tt := range []struct {
		target walstream.TXID
		want   string
	}{
		{3, "1/9/1 1/0/2-3"},
		{4, "1/9/4"},
		{9, "1/9/4 1/0/5-9"},
		{10, "1/9/4 1/1/5-10"},
		{11, "1/9/4 1/1/5-10 3/0/11-11"},
		{15, "3/9/12 3/0/12-15"},
		{20, "3/9/12 3/0/12-15 3/0/16-16 3/0/17-20"},
	} {
		plan, err := source.Plan(t.Context(), restore.Target{TXID: tt.target, Before: true})
		if err != nil {
			t.Errorf("to %d: %v", tt.target, err)
			continue
		}
		if got := short(plan); got != tt.want {
			t.Errorf("to %d:\n%s, want\n%s", tt.target, got, tt.want)
		}
	}
}

// short formats the objects of a plan as a space-separated list of abbreviated keys; see shortKey.
func short(p *restore.Plan) string {
	var all []string
	for _, s := range p.Steps {
		all = append(all, shortKey(s.Key()))
	}
	return strings.Join(all, " ")
}

// shortKey abbreviates the key "app/EPOCH/LEVEL/MIN-MAX.ltx" to "EPOCH/LEVEL/MIN-MAX" in decimal. For a
// snapshot it omits MIN.
func shortKey(key string) string {
	parts := strings.FieldsFunc(strings.TrimSuffix(key, ".ltx"), func(r rune) bool { return r == '/' || r == '-' })
	if len(parts) != 5 {
		return key
	}
	for i, part := range parts[1:] {
		n, _ := strconv.ParseUint(part, 16, 64)
		parts[i+1] = strconv.FormatUint(n, 10)
	}
	if parts[2] == "9" {
		return strings.Join(append(parts[1:3:3], parts[4]), "/")
	}
	return parts[1] + "/" + parts[2] + "/" + parts[3] + "-" + parts[4]
}

// inMemory restores the database to the target and returns its content without writing a file.
func inMemory(t *testing.T, st store.Store, source *restore.Source, target restore.Target) ([]byte, restore.Result, error) {
	t.Helper()
	plan, err := source.Plan(t.Context(), target)
	if err != nil {
		return nil, restore.Result{}, err
	}
	var mu sync.Mutex
	var file []byte
	result, err := restore.Write(t.Context(), st, plan, writerAt(func(b []byte, off int64) (int, error) {
		mu.Lock()
		defer mu.Unlock()
		if need := int(off) + len(b) - len(file); need > 0 {
			file = append(file, make([]byte, need)...)
		}
		return copy(file[off:], b), nil
	}), restore.Options{})
	return file, result, err
}

func TestPlanNamesWhatIsMissing(t *testing.T) {
	for _, tt := range []struct {
		name, script string
		remove       string // key to delete, if any
		target       restore.Target
		want         error
		says         string
	}{
		{"no database", "", "", restore.Target{}, restore.ErrNoDatabase, "app"},
		{"a hole", "epoch 1\nsnapshot 1\nraw 2-3 5-6", "", restore.Target{}, restore.ErrMissing, "app/0000000000000001/0000/0000000000000004-….ltx: no object contains transactions 4 to 4; the newest restorable state before the gap is transaction 3"},
		{"a hole at the branch", "epoch 1\nsnapshot 1\nraw 2-3 4-5\nepoch 2 parent 1 branch 4\nraw 5-6", "", restore.Target{}, restore.ErrMissing, "app/0000000000000001/0000/0000000000000004-….ltx"},
		{"a hole after the branch", "epoch 1\nsnapshot 1\nraw 2-4\nepoch 2 parent 1 branch 4\nraw 6-6", "", restore.Target{}, restore.ErrMissing, "app/0000000000000002/0000/0000000000000005-….ltx"},
		{"no snapshot", "epoch 1\nraw 2-3", "", restore.Target{}, restore.ErrMissing, "app/0000000000000001/0009/…: there is no snapshot"},
		{"before the snapshot", "epoch 1\nraw 2-3\nsnapshot 3", "", restore.Target{TXID: 2}, restore.ErrTooEarly, "the oldest snapshot (app/0000000000000001/0009/…) is at transaction 3"},
		{"after the end", twoEpochs, "", restore.Target{TXID: 21}, restore.ErrTooLate, "transaction 21; the archive ends with transaction 20 at 2026-01-02T03:04:25Z"},
		{"after the end of a parent", "epoch 1\nsnapshot 1\nraw 2-3\nepoch 2 parent 1 branch 3", "", restore.Target{TXID: 4}, restore.ErrTooLate, "transaction 4; the archive ends with transaction 3 at 2026-01-02T03:04:08Z"},
		{"still to come", twoEpochs, "", restore.Target{Time: time.Now().Add(time.Hour)}, restore.ErrTooLate, "the archive ends with transaction 20 at 2026-01-02T03:04:25Z"},
		{"no manifest", twoEpochs, "app/0000000000000003/epoch.json", restore.Target{}, restore.ErrMissing, "app/0000000000000003/epoch.json"},
		{"no manifest of the parent", twoEpochs, "app/0000000000000001/epoch.json", restore.Target{TXID: 11}, restore.ErrMissing, "app/0000000000000001/epoch.json"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			st := store.NewMemory(nil)
			archivetest.Build(t, st, "app", tt.script)
			if tt.remove != "" {
				st.Corrupt(tt.remove, nil)
			}
			_, err := restore.NewSource(st, "app").Plan(t.Context(), tt.target)
			if !errors.Is(err, tt.want) || !strings.Contains(err.Error(), tt.says) {
				t.Errorf("%v\nwant %v, naming %s", err, tt.want, tt.says)
			}
		})
	}
}

// The test deletes an old epoch from the archive. The newest state must still be restorable from a later
// snapshot. A restore to a time in the deleted epoch must fail with ErrTooEarly.
func TestPlanNeedsNoRetiredParent(t *testing.T) {
	st := store.NewMemory(nil)
	w := archivetest.Build(t, st, "app", twoEpochs)
	for _, key := range st.Keys() {
		if strings.HasPrefix(key, "app/0000000000000001/") {
			st.Corrupt(key, nil)
		}
	}
	got, _, err := restoreTo(t, st, restore.NewSource(st, "app"), restore.Target{}, restore.FileOptions{})
	if err != nil || !bytes.Equal(got, w.At(3, 20)) {
		t.Errorf("%v", err)
	}
	_, _, err = restoreTo(t, st, restore.NewSource(st, "app"), restore.Target{Time: archivetest.Time(10)}, restore.FileOptions{})
	if !errors.Is(err, restore.ErrTooEarly) {
		t.Errorf("to a time before the branch: %v", err)
	}
}

func TestRestoreReplica(t *testing.T) {
	for name, st := range stores(t) {
		t.Run(name, func(t *testing.T) {
			w := archivetest.New(t, st, "", archivetest.Options{Litestream: true}, `
				raw 1-1 2-2 3-5 6-6
				30s 1-5
				snapshot 3
				raw 7-9`)
			if ok, err := restore.IsReplica(t.Context(), st); !ok || err != nil {
				t.Fatalf("is it a replica: %v %v", ok, err)
			}
			for _, txid := range []walstream.TXID{1, 2, 3, 5, 6, 9} {
				got, result, err := inMemory(t, st, restore.NewReplica(st), restore.Target{TXID: txid})
				if err != nil || !bytes.Equal(got, w.At(0, txid)) || !result.Time.Equal(archivetest.Time(txid)) {
					t.Errorf("to %d: %v, of %s", txid, err, result.Time)
				}
			}
			got, _, err := inMemory(t, st, restore.NewReplica(st), restore.Target{Time: archivetest.Time(4)})
			if err != nil || !bytes.Equal(got, w.At(0, 3)) {
				t.Errorf("to a time: %v", err)
			}
		})
	}
}

func TestRestoreWithAMark(t *testing.T) {
	st := store.NewMemory(nil)
	w := archivetest.Build(t, st, "app", twoEpochs)
	table := pagesum.New(512)
	o := restore.FileOptions{Options: restore.Options{Mark: sqlitefile.MarkFenced, Sums: table.Set}}
	got, result, err := restoreTo(t, st, restore.NewSource(st, "app"), restore.Target{}, o)
	if err != nil {
		t.Fatal(err)
	}
	if sqlitefile.Mark(got) != sqlitefile.MarkFenced || table.Checksum() != result.Position.Checksum {
		t.Errorf("mark %d, checksum %s, want %s", sqlitefile.Mark(got), table.Checksum(), result.Position.Checksum)
	}
	sqlitefile.Normalise(got)
	if !bytes.Equal(got, w.At(3, 20)) {
		t.Error("more than the mark differs")
	}
}

// A snapshot that is too large for one request is restored correctly, with one worker or several.
func TestRestoreLargeObjects(t *testing.T) {
	st := store.NewMemory(nil)
	w := archivetest.New(t, st, "app", archivetest.Options{PageSize: 16384, Pages: 500}, `
		epoch 1
		snapshot 1
		raw 2-9`)
	for _, parallelism := range []int{1, 4} {
		got, _, err := restoreTo(t, st, restore.NewSource(st, "app"), restore.Target{}, restore.FileOptions{Options: restore.Options{Parallelism: parallelism}})
		if err != nil || !bytes.Equal(got, w.At(1, 9)) {
			t.Errorf("with parallelism %d: %v", parallelism, err)
		}
	}
}

// A restore's memory use stays far below the size of the database.
func TestRestoreInBoundedMemory(t *testing.T) {
	testenv.Extended(t, "restores a large database")
	const pageSize, pages = 4096, 40_000
	st, err := dir.New(t.TempDir(), nil)
	if err != nil {
		t.Fatal(err)
	}
	random := rand.NewChaCha8([32]byte{3})
	h := ltxfile.Header{PageSize: pageSize, Commit: pages, Min: 1, Max: 1, Time: archivetest.Time(1)}
	f, err := archivetest.Snapshot(t.Context(), t.TempDir(), h, func(_ uint32, dst []byte) error {
		_, err := random.Read(dst)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if err := st.Put(t.Context(), "ltx/9/0000000000000001-0000000000000001.ltx", f, nil); err != nil {
		t.Fatal(err)
	}
	plan, err := restore.NewReplica(st).Plan(t.Context(), restore.Target{})
	if err != nil {
		t.Fatal(err)
	}
	var before, after runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&before)
	written := atomic.Int64{}
	nowhere := writerAt(func(b []byte, _ int64) (int, error) { written.Add(int64(len(b))); return len(b), nil })
	r, err := restore.Write(t.Context(), st, plan, nowhere, restore.Options{})
	runtime.ReadMemStats(&after)
	if err != nil || r.Position.Checksum != f.Pages || written.Load() != pageSize*pages {
		t.Errorf("%d bytes, %+v, %v; want checksum %s", written.Load(), r, err, f.Pages)
	}
	grown := int64(after.TotalAlloc - before.TotalAlloc)
	t.Logf("%d MiB allocated for a database of %d MiB", grown>>20, pageSize*pages>>20)
	if grown > 32<<20 {
		t.Error("that is too much")
	}
}

// In a database larger than 1 GiB, a restore writes every page except SQLite's lock-byte page, which no
// archived object contains.
func TestRestoreAcrossTheLockBytePage(t *testing.T) {
	if os.Getenv("LSNODE_LONG") == "" {
		t.Skip("goes over 1 GiB; LSNODE_LONG=1 runs it")
	}
	const pageSize, pages, lockByte = 65536, 16387, 16385
	st := store.NewMemory(nil)
	var b bytes.Buffer
	enc, err := ltx.NewEncoder(&b)
	if err != nil {
		t.Fatal(err)
	}
	h := ltx.Header{Version: ltx.Version, Flags: ltx.HeaderFlagNoChecksum, PageSize: pageSize, Commit: pages, MinTXID: 1, MaxTXID: 1}
	if err := enc.EncodeHeader(h); err != nil {
		t.Fatal(err)
	}
	for no, page := uint32(1), make([]byte, pageSize); no <= pages; no++ {
		if no == lockByte {
			continue
		}
		page[100] = byte(no)
		if err := enc.EncodePage(ltx.PageHeader{Pgno: no}, page); err != nil {
			t.Fatal(err)
		}
	}
	if err := enc.Close(); err != nil {
		t.Fatal(err)
	}
	if err := st.Put(t.Context(), "0009/0000000000000001-0000000000000001.ltx", store.Bytes(b.Bytes()), nil); err != nil {
		t.Fatal(err)
	}
	plan, err := restore.NewReplica(st).Plan(t.Context(), restore.Target{})
	if err != nil {
		t.Fatal(err)
	}
	var mu sync.Mutex
	written := map[uint32]byte{}
	out := writerAt(func(b []byte, off int64) (int, error) {
		mu.Lock()
		defer mu.Unlock()
		for at := 0; at < len(b); at += pageSize {
			written[uint32((off+int64(at))/pageSize)+1] = b[at+100]
		}
		return len(b), nil
	})
	if _, err := restore.Write(t.Context(), st, plan, out, restore.Options{}); err != nil {
		t.Fatal(err)
	}
	for no := uint32(1); no <= pages; no++ {
		if got, ok := written[no]; ok == (no == lockByte) || ok && got != byte(no) {
			t.Errorf("page %d: written %v, %d", no, ok, got)
		}
	}
}

type writerAt func([]byte, int64) (int, error)

func (w writerAt) WriteAt(b []byte, off int64) (int, error) { return w(b, off) }

func TestRestoreWithoutRoom(t *testing.T) {
	st := store.NewMemory(nil)
	archivetest.Build(t, st, "app", twoEpochs)
	plan, err := restore.NewSource(st, "app").Plan(t.Context(), restore.Target{})
	if err != nil {
		t.Fatal(err)
	}
	full := errors.New("no space left on device")
	_, err = restore.Write(t.Context(), st, plan, writerAt(func([]byte, int64) (int, error) { return 0, full }), restore.Options{})
	if !errors.Is(err, full) {
		t.Errorf("%v", err)
	}
}

// An lsnode archive must not be mistaken for a Litestream replica, even if a database is named like one of
// Litestream's directories.
func TestDatabaseNamedLikeReplicaLevel(t *testing.T) {
	for _, name := range []string{"ltx", "0001"} {
		st := store.NewMemory(nil)
		archivetest.Build(t, st, name, "epoch 1\nsnapshot 1")
		if ok, err := restore.IsReplica(t.Context(), st); ok || err != nil {
			t.Errorf("database %s: IsReplica returned %t, %v", name, ok, err)
		}
	}
}
