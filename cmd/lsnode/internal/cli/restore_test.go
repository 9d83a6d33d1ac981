package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/archivetest"
	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/dir"
	"github.com/lsnode/lsnode/internal/core/units"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

// buildArchive creates an archive of the databases "app" and "b" in a temporary directory. It returns the
// URL and the expected states of "app".
func buildArchive(t *testing.T) (url string, w *archivetest.World) {
	t.Helper()
	path := t.TempDir()
	st, err := dir.New(path, nil)
	if err != nil {
		t.Fatal(err)
	}
	archivetest.Build(t, st, "b", "epoch 1\nsnapshot 1")
	return "file://" + path, archivetest.Build(t, st, "app", "epoch 1\nsnapshot 1\nraw 2-3 4-7\nepoch 2 parent 1 branch 3\nraw 4-5 6-9")
}

func TestRestoreCommand(t *testing.T) {
	url, w := buildArchive(t)
	path := filepath.Join(t.TempDir(), "out.db")
	for _, tt := range []struct {
		name string
		args []string
		txid walstream.TXID // Expected last transaction; 0 if the restore must fail.
		says string
	}{
		{"latest", []string{url + "/app", "-o", path}, 9, "is the database after transaction 9 of 2026-01-02T03:04:14Z"},
		{"there is a file", []string{url + "/app", "-o", path}, 0, "a file already exists at the output path: " + path + " (--force replaces it)"},
		{"by number", []string{url + "/app", "-o", path, "--force", "--txid", "5"}, 5, "after transaction 5"},
		{"within a segment", []string{url + "/app", "-o", path, "--force", "--txid", "8"}, 0, "transaction 5 at"},
		{"the one before", []string{url + "/app", "-o", path, "--force", "--txid", "8", "--or-before"}, 5, "after transaction 5"},
		{"by time", []string{url + "/app", "-o", path, "--force", "--timestamp", "2026-01-02T03:04:09.5Z"}, 3, "after transaction 3"},
		{"time within a segment", []string{url + "/app", "-o", path, "--force", "--timestamp", "2026-01-02T03:04:12Z"}, 5, "warning: the archive has no restore point for exactly"},
		{"exact time within a segment", []string{url + "/app", "-o", path, "--force", "--exact", "--timestamp", "2026-01-02T03:04:12Z"}, 0, "the next is transaction 9 at 2026-01-02T03:04:14Z"},
		{"exact time", []string{url + "/app", "-o", path, "--force", "--exact", "--timestamp", "2026-01-02T04:00:00Z"}, 9, "after transaction 9"},
		{"since the end", []string{url + "/app", "-o", path, "--force", "--timestamp", "2026-01-02T04:00:00Z"}, 9, "The archive ends with transaction 9 (2026-01-02T03:04:14Z); "},
		{"after the end", []string{url + "/app", "-o", path, "--force", "--txid", "10"}, 0, "transaction 10; the archive ends with transaction 9"},
		{"too early", []string{url + "/app", "-o", path, "--force", "--timestamp", "2026-01-02T03:04:05Z"}, 0, "the restore target is older than the archive"},
		{"no name", []string{url, "-o", path, "--force"}, 0, "append one of these names to the URL's path: app, b"},
		{"another name", []string{url + "/c", "-o", path, "--force"}, 0, "the URL is not an archive, an archived database or a Litestream replica"},
		{"no URL", []string{"/a/b", "-o", path}, 0, "invalid archive URL"},
		{"two points", []string{url + "/app", "-o", path, "--txid", "1", "--timestamp", "1h"}, 0, "cannot be used together"},
		{"parallelism", []string{url + "/app", "-o", path, "--parallelism", "17"}, 0, "--parallelism 17: must be between 1 and 16"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			got := call(t, nil, nil, append([]string{"restore"}, tt.args...)...)
			if (got.code == 0) != (tt.txid != 0) || !strings.Contains(got.out+got.err, tt.says) {
				t.Fatalf("exit %d, %s%s; want %q", got.code, got.out, got.err, tt.says)
			}
			if b, err := os.ReadFile(path); tt.txid != 0 && (err != nil || !bytes.Equal(b, w.At(2, tt.txid))) {
				t.Errorf("not the database at %d: %v", tt.txid, err)
			}
		})
	}
}

func TestRestoreCommandPrintsJSON(t *testing.T) {
	url, w := buildArchive(t)
	path := filepath.Join(t.TempDir(), "out.db")
	o := call(t, nil, nil, "restore", url+"/app", "-o", path, "--json")
	var got restoreResult
	if err := json.Unmarshal([]byte(o.out), &got); err != nil {
		t.Fatalf("%v: %s%s", err, o.out, o.err)
	}
	if want := w.Position(2, 9); got.Checksum != want.Checksum || got.TXID != 9 || got.Epoch != 2 || got.Database != "app" || got.Objects != 4 {
		t.Errorf("%+v, want %s", got, want)
	}
}

// A Litestream replica can be listed, checked and restored by its URL.
func TestCommandsReadLitestream(t *testing.T) {
	top := t.TempDir()
	st, err := dir.New(top, nil)
	if err != nil {
		t.Fatal(err)
	}
	w := archivetest.New(t, st, "", archivetest.Options{Litestream: true}, "raw 1-1 2-4\nsnapshot 4\nraw 5-7")
	url, path := "file://"+top, filepath.Join(t.TempDir(), "out.db")
	for _, tt := range []struct {
		args []string
		txid walstream.TXID // Expected last transaction; 0 if the command creates no database.
		says string
	}{
		{[]string{"restore", url, "-o", path}, 7, "is the database after transaction 7 of 2026-01-02T03:04:12Z"},
		{[]string{"restore", url, "-o", path, "--force", "--txid", "6", "--or-before"}, 4, "after transaction 4"},
		{[]string{"archive", "list", url}, 0, "can be restored from transaction 1 (2026-01-02T03:04:06Z) to 7 (2026-01-02T03:04:12Z), at 3 points"},
		{[]string{"archive", "check", url}, 0, "4 objects, "},
	} {
		o := call(t, nil, nil, tt.args...)
		if o.code != 0 || !strings.Contains(o.out, tt.says) {
			t.Errorf("%v: exit %d, %s%s; want %q", tt.args, o.code, o.out, o.err, tt.says)
		}
		if b, err := os.ReadFile(path); tt.txid != 0 && (err != nil || !bytes.Equal(b, w.At(0, tt.txid))) {
			t.Errorf("%v: not the database at %d: %v", tt.args, tt.txid, err)
		}
	}
}

func TestArchiveCommands(t *testing.T) {
	url, _ := buildArchive(t)
	o := call(t, nil, nil, "archive", "list", url)
	for _, want := range []string{
		"app: 5 objects, ",
		"  can be restored from transaction 1 (2026-01-02T03:04:06Z) to 9 (2026-01-02T03:04:14Z), at 4 points\n",
		"b: 1 object, ", "epoch 1, 3", "2 (1 after the branch)",
	} {
		if o.code != 0 || !strings.Contains(o.out, want) {
			t.Errorf("list: exit %d, %s%s; want %q", o.code, o.out, o.err, want)
		}
	}
	o = call(t, nil, nil, "archive", "check", url)
	if o.code != 0 || !strings.Contains(o.out, "app: 5 objects, ") || !strings.Contains(o.out, "read in full: 0 problems") {
		t.Errorf("check: exit %d, %s%s", o.code, o.out, o.err)
	}
	key := "app/0000000000000002/ltx/0/0000000000000006-0000000000000009.ltx"
	if err := os.Truncate(strings.TrimPrefix(url, "file://")+"/"+key, 200); err != nil {
		t.Fatal(err)
	}
	for _, at := range []string{url, url + "/app"} {
		o = call(t, nil, nil, "archive", "check", at)
		if o.code != 1 || !strings.Contains(o.err, "the archive has problems: damaged data in the archive: "+key) {
			t.Errorf("check of %s: exit %d, %s%s", at, o.code, o.out, o.err)
		}
	}
	o = call(t, nil, nil, "restore", url+"/app", "-o", filepath.Join(t.TempDir(), "out.db"))
	if o.code != 1 || !strings.Contains(o.err, key) {
		t.Errorf("restore: exit %d, %s%s", o.code, o.out, o.err)
	}
}

// The times that "archive list" prints are precise enough to select the same commit with --timestamp.
func TestListedTimesAreExact(t *testing.T) {
	t.Parallel()
	at := time.Date(2026, 1, 2, 3, 4, 5, 678e6, time.UTC)
	var text strings.Builder
	l := &restore.Listing{Database: "app", Ranges: []restore.ListedRange{{First: 1, FirstTime: at, Last: 2, LastTime: at.Add(time.Minute), Points: 2}}}
	if err := writeListing(&text, palette(false), l); err != nil {
		t.Fatal(err)
	}
	for _, want := range []time.Time{at, at.Add(time.Minute)} {
		_, rest, _ := strings.Cut(text.String(), "(")
		listed, rest, _ := strings.Cut(rest, ")")
		if got, err := units.ParseTime(listed, at, time.Local); err != nil || !got.Equal(want) {
			t.Errorf("listed as %s, want %s: %v", listed, want, err)
		}
		text.Reset()
		text.WriteString(rest)
	}
}

// After a failover, the archive can hold commits that the new primary never received. A default restore leaves
// them out. "lsnode archive list" must flag only the epoch that has such commits. It must also show how to
// restore them with --epoch.
func TestListedForks(t *testing.T) {
	t.Parallel()
	l := &restore.Listing{Database: "app", Epochs: []restore.ListedEpoch{
		{Epoch: 1, OnChain: true, Last: 10}, {Epoch: 2, Parent: 1, Branch: 10, OnChain: true, Last: 20, Beyond: 1}, {Epoch: 3, Parent: 2, Branch: 15, OnChain: true, Last: 30},
	}}
	var text strings.Builder
	if err := writeListing(&text, palette(false), l); err != nil {
		t.Fatal(err)
	}
	if got := text.String(); strings.Count(got, "went another way") != 1 || !strings.Contains(got, "restore --epoch 2 takes that") {
		t.Errorf("%s", got)
	}
}

func TestBarLine(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		p    restore.Progress
		want string
	}{
		{restore.Progress{AllObjects: 3, AllBytes: 1000}, "[..............................]   0%  0 B of 1000 B, 0 of 3 objects"},
		{restore.Progress{Objects: 1, AllObjects: 3, Bytes: 500, AllBytes: 1000}, "[###############...............]  50%  500 B of 1000 B, 1 of 3 objects"},
		{restore.Progress{Objects: 3, AllObjects: 3, Bytes: 1000, AllBytes: 1000}, "[##############################] 100%  1000 B of 1000 B, 3 of 3 objects"},
	} {
		if got := restoreProgressLine(tt.p); got != tt.want {
			t.Errorf("%s, want\n%s", got, tt.want)
		}
	}
}

// A restore draws a progress bar on a terminal, and none otherwise.
func TestRestoreShowsProgressOnTerminal(t *testing.T) {
	t.Parallel()
	url, _ := buildArchive(t)
	out := filepath.Join(t.TempDir(), "out.db")
	screen, end := openPTY(t)
	cmd := exec.Command(os.Args[0], "restore", url+"/app", "-o", out)
	cmd.Env = append(os.Environ(), asProgram+"=1")
	cmd.Stderr = end
	if err := errors.Join(cmd.Run(), end.Close()); err != nil {
		t.Fatal(err)
	}
	// Ignore the error: once the other side of a pseudoterminal is closed, reading ends with an error instead
	// of EOF.
	shown, _ := io.ReadAll(screen)
	if !strings.Contains(string(shown), "\r[##############################] 100%") || !strings.Contains(string(shown), "4 of 4 objects") {
		t.Errorf("the terminal shows %q", shown)
	}
	if o := call(t, nil, nil, "restore", url+"/app", "-o", out, "--force"); o.code != 0 || o.err != "" {
		t.Errorf("without a terminal: %+v", o)
	}
}

// A restore that is killed at any point leaves either no file or the complete database at the output path.
// The next restore removes the leftover temporary files.
func TestKilledRestoreLeavesNoHalfDatabase(t *testing.T) {
	t.Parallel()
	path := t.TempDir()
	st, err := dir.New(path, nil)
	if err != nil {
		t.Fatal(err)
	}
	w := archivetest.New(t, st, "app", archivetest.Options{PageSize: 4096, Pages: 3000}, "epoch 1\nsnapshot 1\nraw 2-5")
	want := w.At(1, 5)
	seed := testenv.Seed(t)
	rng := rand.New(rand.NewPCG(seed, 0))
	out := filepath.Join(t.TempDir(), "out.db")
	killed, rounds := 0, 8
	if os.Getenv("LSNODE_LONG") != "" {
		rounds = 100
	}
	began := time.Now()
	fullDuration := time.Duration(0) // duration of the last restore that was not killed
	for i := range rounds {
		cmd, _ := startProgram(t, "restore", "file://"+path+"/app", "-o", out)
		started := time.Now()
		done := make(chan error, 1)
		go func() { done <- cmd.Wait() }()
		var end <-chan time.Time
		if i > 0 {
			end = time.After(time.Duration(rng.Int64N(int64(fullDuration))))
		}
		select {
		case err := <-done:
			if err != nil {
				t.Fatalf("round %d: %v", i, err)
			}
			fullDuration = time.Since(started)
		case <-end:
			killed++
			_ = cmd.Process.Kill()
			<-done
		}
		b, err := os.ReadFile(out)
		if err == nil && !bytes.Equal(b, want) || err != nil && !os.IsNotExist(err) {
			t.Fatalf("round %d: under the target's name are %d bytes: %v", i, len(b), err)
		}
		_ = os.Remove(out)
	}
	if killed == 0 {
		t.Errorf("none was killed in %s", time.Since(began))
	}
	if o := call(t, nil, nil, "restore", "file://"+path+"/app", "-o", out); o.code != 0 {
		t.Fatalf("the last one: %s%s", o.out, o.err)
	}
	if left, _ := os.ReadDir(filepath.Dir(out)); len(left) != 1 {
		t.Errorf("left: %v", left)
	}
}

// A running node's archive can be restored to another path, but not over the database that the node has
// open.
func TestRestoreBesideARunningNode(t *testing.T) {
	t.Parallel()
	top := t.TempDir()
	db, data, url := filepath.Join(top, "app.db"), filepath.Join(top, "data"), "file://"+filepath.Join(top, "archive")
	if out, err := sqlite(t, db, "CREATE TABLE t(x); INSERT INTO t VALUES(1)"); err != nil {
		t.Fatal(out, err)
	}
	cmd, _ := startProgram(t, "run", "--data-dir", data, "--db", db, "--archive", url, "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0")
	client := new(api.Client)
	await(t, "become ready", func(ctx context.Context) (err error) {
		if client.Address, err = readAddress(data); err != nil {
			return err
		}
		return client.Ready(ctx)
	})
	if o := call(t, nil, nil, "snapshot", "app", "--data-dir", data); o.code != 0 {
		t.Fatalf("snapshot: %+v", o)
	}
	if o := call(t, nil, nil, "restore", url+"/app", "-o", db, "--force"); o.code != 1 || !strings.Contains(o.err, "open in another process") {
		t.Errorf("over the node's database: %+v", o)
	}
	beside := filepath.Join(top, "beside.db")
	if o := call(t, nil, nil, "restore", url+"/app", "-o", beside); o.code != 0 {
		t.Fatalf("beside it: %+v", o)
	}
	if out, err := sqlite(t, beside, "PRAGMA integrity_check; SELECT count(*) FROM t"); err != nil || out != "ok\n1" {
		t.Errorf("restored: %q %v", out, err)
	}
	if o := call(t, nil, nil, "archive", "check", url); o.code != 0 || !strings.Contains(o.out, " 0 problems") {
		t.Errorf("check: %+v", o)
	}
	if err := cmd.Process.Signal(os.Interrupt); err != nil {
		t.Fatal(err)
	}
	if err := cmd.Wait(); err != nil {
		t.Fatal(err)
	}
	// Retry the restore, because the node's guard (a helper process) can keep the database open briefly after
	// the node exits.
	await(t, "restore over a stopped node's database", func(context.Context) error {
		if o := call(t, nil, nil, "restore", url+"/app", "-o", db, "--force"); o.code != 0 {
			return errors.New(o.err)
		}
		return nil
	})
}

// An empty cluster.json blocks archiving and disaster recovery, so "archive check" must report it.
func TestCheckReportsDamagedOwner(t *testing.T) {
	t.Parallel()
	url, _ := buildArchive(t)
	if err := os.WriteFile(strings.TrimPrefix(url, "file://")+"/cluster.json", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, at := range []string{url, url + "/app"} {
		if got := call(t, nil, nil, "archive", "check", at); got.code != 1 || !strings.Contains(got.err, "cluster.json") {
			t.Errorf("%s: exit %d, %s%s", at, got.code, got.out, got.err)
		}
	}
}

func TestRestoreCommandFailsIfItOmitsAnOldCommit(t *testing.T) {
	archive := t.TempDir()
	st, err := dir.New(archive, nil)
	testenv.Must(t, err)
	w := archivetest.Build(t, st, "app", "epoch 1\nsnapshot 1\nraw 2-3")
	merged := layout.Segment{Level: layout.Level30s, Min: 4, Max: 60}
	b := w.Encode(1, merged)
	contents, err := layout.ParseContents(w.Meta(1, merged, b))
	testenv.Must(t, err)
	contents.First = archivetest.Time(4)
	testenv.Must(t, st.Put(t.Context(), w.Key(1, merged.Level, merged.Min, merged.Max), store.Bytes(b), contents.Meta()))

	path := filepath.Join(t.TempDir(), "out.db")
	args := []string{"restore", "file://" + archive + "/app", "-o", path, "--timestamp", archivetest.Time(30).Format(time.RFC3339)}
	got := call(t, nil, nil, args...)
	if _, err := os.Stat(path); got.code != 1 || !strings.Contains(got.err, "pass --or-before to accept transaction 3") || err == nil {
		t.Errorf("exit %d, %s%s; want a refusal and no file", got.code, got.out, got.err)
	}
	if got = call(t, nil, nil, append(args, "--or-before")...); got.code != 0 || !strings.Contains(got.err, "warning:") {
		t.Errorf("with --or-before: exit %d, %s%s; want a warning", got.code, got.out, got.err)
	}
}
