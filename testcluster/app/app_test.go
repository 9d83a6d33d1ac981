package app

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/superfly/ltx"

	"github.com/lsnode/lsnode/testcluster/oracle"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestMain(m *testing.M) {
	if os.Getenv(EnvName) != "" {
		os.Exit(Main(os.Args[1:], os.Stdout, os.Stderr))
	}
	os.Exit(m.Run())
}

func launcher(t *testing.T) Launcher {
	t.Helper()
	l, err := Self()
	if err != nil {
		t.Fatal(err)
	}
	return l
}

func start(t *testing.T, name string, args ...string) *Child {
	t.Helper()
	c, err := launcher(t).Start(name, args...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Kill)
	return c
}

func bank(t *testing.T) (db, record string) {
	t.Helper()
	dir := t.TempDir()
	db = filepath.Join(dir, "bank with ü.db")
	if err := Prepare(db, 50); err != nil {
		t.Fatal(err)
	}
	return db, filepath.Join(dir, "commits")
}

// waitFor blocks until c's latest report satisfies ok. It fails the test if c exits or on timeout.
func waitFor(t *testing.T, c *Child, ok func(Report) bool) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
	defer cancel()
	if _, err := c.WaitFor(ctx, "the expected report", ok); err != nil {
		t.Fatal(err)
	}
}

func checkRecord(t *testing.T, db, record string) oracle.Found {
	t.Helper()
	r, err := oracle.Read(record)
	if err != nil {
		t.Fatal(err)
	}
	f, err := r.Check(t.Context(), db)
	if err != nil {
		t.Fatal(err)
	}
	return f
}

func TestWritersAndReaders(t *testing.T) {
	testenv.Extended(t, "is slow")
	testenv.Tool(t, "sqlite3", "python3")
	db, record := bank(t)
	hold := start(t, "hold", "--db", db)
	waitFor(t, hold, func(r Report) bool { return r.Count > 0 })
	var readers []*Child
	for _, client := range []string{"go", "shell", "python"} {
		readers = append(readers, start(t, "reader", "--db", db, "--client", client, "--fresh", "20"))
	}
	mixed := start(t, "mixed", "--db", db, "--oracle", record, "--count", "800", "--blob", "5000000", "--seed", "7")
	done, err := mixed.Wait()
	if err != nil {
		t.Fatal(err)
	}
	if done.Count != 800 {
		t.Errorf("made %d commits, want 800", done.Count)
	}
	for _, c := range readers {
		waitFor(t, c, func(r Report) bool { return r.Count > 30 && r.Seq == done.Seq })
		if _, err := c.Finish(); err != nil {
			t.Error(err)
		}
	}
	if r, err := hold.Finish(); err != nil || r.Seq != done.Seq {
		t.Errorf("held transaction: %+v, %v", r, err)
	}
	if f := checkRecord(t, db, record); f.Err() != nil || f.Rows != 800 {
		t.Errorf("%d rows, %v", f.Rows, f.Err())
	}
}

func TestKilledWriterGoesOn(t *testing.T) {
	db, record := bank(t)
	for range 4 {
		c := start(t, "bank", "--db", db, "--oracle", record, "--every", "1ms")
		was := c.Last().Count
		waitFor(t, c, func(r Report) bool { return r.Count > was+20 })
		c.Kill()
	}
	f := checkRecord(t, db, record)
	if f.Err() != nil || f.Rows < 80 {
		t.Errorf("%d rows, %v", f.Rows, f.Err())
	}
}

// The test tools detect a damaged database. The "reader" application detects wrong balances, partial
// transactions and reverted data. A comparison with the writer's log of commits detects missing, unexpected and
// altered rows.
func TestDamageIsSeen(t *testing.T) {
	testenv.Extended(t, "is slow")
	for name, damage := range map[string]string{
		"money":   "UPDATE account SET balance=balance+1 WHERE id=1",
		"torn":    "UPDATE last SET seq=seq+1",
		"back":    "DELETE FROM register WHERE seq>(SELECT max(seq)-3 FROM register); UPDATE last SET seq=seq-3",
		"missing": "DELETE FROM register WHERE seq=2",
		"phantom": "INSERT INTO register SELECT worker, 100000, payload, crc FROM register WHERE seq=1",
		"wrong":   "UPDATE register SET payload=(SELECT payload FROM register WHERE seq=1), crc=(SELECT crc FROM register WHERE seq=1) WHERE seq=2",
	} {
		t.Run(name, func(t *testing.T) {
			db, record := bank(t)
			if _, err := start(t, "bank", "--db", db, "--oracle", record, "--count", "10").Wait(); err != nil {
				t.Fatal(err)
			}
			reader := start(t, "reader", "--db", db)
			waitFor(t, reader, func(r Report) bool { return r.Seq == 10 })
			c, err := Open(db, Settings{Busy: time.Second})
			if err != nil {
				t.Fatal(err)
			}
			if err := c.Exec("BEGIN;" + damage + ";COMMIT"); err != nil {
				t.Fatal(err)
			}
			if err := c.Close(); err != nil {
				t.Fatal(err)
			}
			switch name {
			case "money", "torn", "back":
				if _, err := reader.Wait(); err == nil {
					t.Error("the reader saw nothing")
				} else {
					t.Log(err)
				}
			default:
				if err := checkRecord(t, db, record).Err(); err == nil {
					t.Error("the record saw nothing")
				} else {
					t.Log(err)
				}
			}
		})
	}
}

func TestReadonlyIsToldApart(t *testing.T) {
	testenv.Extended(t, "is slow")
	db, record := bank(t)
	if _, err := start(t, "bank", "--db", db, "--oracle", record, "--count", "5").Wait(); err != nil {
		t.Fatal(err)
	}
	fence(t, db, 76)
	if _, err := start(t, "bank", "--db", db, "--oracle", record).Wait(); err == nil {
		t.Error("wrote a read-only database")
	} else {
		t.Log(err)
	}
	patient := start(t, "bank", "--db", db, "--oracle", record, "--reopen")
	waitFor(t, patient, func(r Report) bool { return r.Refused > 200 })
	if open, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", patient.PID())); err != nil || len(open) > 50 {
		t.Errorf("%d files are open, %v", len(open), err)
	}
	if n := patient.Last().Count; n != 0 {
		t.Errorf("made %d commits", n)
	}
	patient.Kill()
	fence(t, db, 2)
	if _, err := start(t, "bank", "--db", db, "--oracle", record, "--count", "5").Wait(); err != nil {
		t.Error(err)
	}
	if f := checkRecord(t, db, record); f.Err() != nil || f.Rows != 10 {
		t.Errorf("%d rows, %v", f.Rows, f.Err())
	}
}

// fence sets the write version (header byte 18) of a database that no process has open. A value above 2
// makes the database read-only.
func fence(t *testing.T, db string, mark byte) {
	t.Helper()
	f, err := os.OpenFile(db, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteAt([]byte{mark}, 18); err != nil {
		t.Fatal(err)
	}
}

func TestProber(t *testing.T) {
	testenv.Extended(t, "is slow")
	db, _ := bank(t)
	notes := filepath.Join(t.TempDir(), "windows")
	p := start(t, "prober", "--db", db, "--intervals", notes, "--every", "1ms")
	waitFor(t, p, func(r Report) bool { return r.Count > 20 })
	before := Clock()
	setWriteVersion(t, db, 76)
	after := Clock()
	waitFor(t, p, func(r Report) bool { return r.Refused > 20 })
	setWriteVersion(t, db, 2)
	count := p.Last().Count
	waitFor(t, p, func(r Report) bool { return r.Count > count+20 })
	if _, err := p.Finish(); err != nil {
		t.Fatal(err)
	}
	found, err := Windows(notes)
	if err != nil {
		t.Fatal(err)
	}
	if len(found) != 2 || found[0].Until > after || found[1].From < before || found[0].Until >= found[1].From {
		t.Errorf("windows %v, fenced between %d and %d", found, before, after)
	}
}

// setWriteVersion sets the write version of a database that other processes have open. It checkpoints the
// WAL and then overwrites the header byte, from a separate process. A fence also commits a row, because an open
// connection would otherwise keep writing with its cached header.
func setWriteVersion(t *testing.T, db string, version byte) {
	t.Helper()
	testenv.Tool(t, "python3")
	out, err := exec.Command("python3", "-c", `
import sqlite3, sys
c = sqlite3.connect(sys.argv[1], timeout=5, isolation_level=None)
c.execute("PRAGMA wal_checkpoint(TRUNCATE)")
fences = int(sys.argv[2]) > 2
if fences:
    c.execute("BEGIN IMMEDIATE")
    c.execute("INSERT INTO meta(name, value) VALUES(hex(randomblob(8)), 0)")
f = open(sys.argv[1], "r+b", buffering=0); f.seek(18); f.write(bytes([int(sys.argv[2])]))
if fences:
    c.execute("COMMIT")
import os; os._exit(0)`, db, fmt.Sprint(version)).CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
}

// The Windows function reads a log of write attempts and returns the periods in which writes succeeded. A
// caller can exclude time ranges in which a fault makes stray writes acceptable. TestWindowsExcept checks that
// attempts in an excluded range are ignored, and that periods are split around the range.
func TestWindowsExcept(t *testing.T) {
	notes := filepath.Join(t.TempDir(), "windows")
	text := "S\nW 10 11\nW 20 21\nR 30 31\nW 40 41\nW 50 51\nW 60 61\nS\nW 70 71\nW 8"
	if err := os.WriteFile(notes, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct {
		except []Window
		want   []Window
	}{
		{nil, []Window{{10, 21}, {40, 61}, {70, 71}}},
		{[]Window{{50, 50}}, []Window{{10, 21}, {40, 41}, {60, 61}, {70, 71}}},
		{[]Window{{45, 46}}, []Window{{10, 21}, {40, 41}, {50, 61}, {70, 71}}},
		{[]Window{{0, 5}, {21, 65}}, []Window{{10, 11}, {70, 71}}},
	} {
		got, err := Windows(notes, test.except...)
		if err != nil || !slices.Equal(got, test.want) {
			t.Errorf("except %v: got %v, %v, want %v", test.except, got, err, test.want)
		}
	}
}

// With --reopen, the "reader" application survives the removal of its database file. It records that the file
// is missing, and resumes when the file is back.
func TestReaderOfMissingFile(t *testing.T) {
	db, record := bank(t)
	seen := filepath.Join(t.TempDir(), "looks")
	reader := start(t, "reader", "--db", db, "--reopen", "--fresh", "2", "--looks", seen, "--every", "1ms")
	waitFor(t, reader, func(r Report) bool { return r.Count > 20 })
	if err := os.Rename(db, db+".away"); err != nil {
		t.Fatal(err)
	}
	gone := func() bool {
		looks, err := Looks(seen)
		if err != nil {
			t.Fatal(err)
		}
		return slices.ContainsFunc(looks, func(l Look) bool { return l.Seq < 0 })
	}
	testenv.Eventually(t, "the reader misses its file", gone)
	if err := os.Rename(db+".away", db); err != nil {
		t.Fatal(err)
	}
	if _, err := start(t, "bank", "--db", db, "--oracle", record, "--count", "7").Wait(); err != nil {
		t.Fatal(err)
	}
	waitFor(t, reader, func(r Report) bool { return r.Seq == 7 })
	if _, err := reader.Finish(); err != nil {
		t.Fatal(err)
	}
	looks, err := Looks(seen)
	if err != nil || len(looks) == 0 || looks[len(looks)-1].Seq != 7 {
		t.Errorf("%d looks, %v", len(looks), err)
	}
}

// With --ack, the "bank" application asks the node after each commit to confirm that the commit is durable. It
// records a commit as durable only if that request succeeds.
func TestBankSyncs(t *testing.T) {
	asked := 0
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if asked++; asked%3 == 0 {
			w.WriteHeader(http.StatusGatewayTimeout)
		}
	}))
	defer node.Close()
	db, record := bank(t)
	r, err := start(t, "bank", "--db", db, "--oracle", record, "--count", "9", "--ack", node.URL).Wait()
	if err != nil || r.Count != 9 || r.Synced != 6 {
		t.Errorf("%+v, %v", r, err)
	}
	noted, err := oracle.Read(record)
	if err != nil {
		t.Fatal(err)
	}
	for i, n := range noted.Notes() {
		if synced := n.Synced >= n.Done && n.Done >= n.Intended && n.Intended > 0; synced != (i%3 != 2) {
			t.Errorf("%+v", n)
		}
	}
}

func TestWindowsOverlap(t *testing.T) {
	for _, test := range []struct {
		a, b []Window
		want bool
	}{
		{nil, nil, false},
		{[]Window{{1, 2}}, []Window{{3, 4}}, false},
		{[]Window{{1, 2}, {5, 6}}, []Window{{3, 4}}, false},
		{[]Window{{1, 3}}, []Window{{3, 4}}, true},
		{[]Window{{1, 9}}, []Window{{3, 4}}, true},
		{[]Window{{1, 2}, {3, 5}}, []Window{{4, 4}}, true},
	} {
		if _, _, got := Overlap(test.a, test.b); got != test.want {
			t.Errorf("Overlap(%v, %v) = %v", test.a, test.b, got)
		}
		if _, _, got := Overlap(test.b, test.a); got != test.want {
			t.Errorf("Overlap(%v, %v) = %v", test.b, test.a, got)
		}
	}
}

// The database checksum that Launcher.Digest computes is the same whether the pages are in the database file or
// in the WAL. It equals the checksum that the LTX library computes for the file.
func TestDigest(t *testing.T) {
	db, _ := bank(t)
	c, err := Open(db, Settings{Busy: time.Second, AutoCheckpoint: -1})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for i := range 50 {
		if err := c.Exec("INSERT INTO item(n, body) VALUES(?, hex(randomblob(3000)))", i); err != nil {
			t.Fatal(err)
		}
	}
	inWAL, err := launcher(t).Digest(t.Context(), db)
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Exec("PRAGMA wal_checkpoint(TRUNCATE)"); err != nil {
		t.Fatal(err)
	}
	inFile, err := launcher(t).Digest(t.Context(), db)
	if err != nil {
		t.Fatal(err)
	}
	if inWAL.Checksum != inFile.Checksum || inWAL.Content != inFile.Content || inWAL.PageCount != inFile.PageCount {
		t.Errorf("in the WAL %+v, in the file %+v", inWAL, inFile)
	}
	// Read the file with cat, because closing it in this process would release SQLite's locks.
	raw, err := exec.Command("cat", db).Output()
	if err != nil {
		t.Fatal(err)
	}
	want := ltx.ChecksumFlag
	for no := 0; no < len(raw)/4096; no++ {
		want = ltx.ChecksumFlag | (want ^ ltx.ChecksumPage(uint32(no+1), raw[no*4096:(no+1)*4096]))
	}
	if got := fmt.Sprintf("%016x", uint64(want)); got != inFile.Checksum {
		t.Errorf("checksum %s, LTX says %s", inFile.Checksum, got)
	}
	if inFile.Rows["item"] != 50 || inFile.Integrity != "ok" {
		t.Errorf("%+v", inFile)
	}
}

func TestStampAndWatch(t *testing.T) {
	testenv.Extended(t, "is slow")
	db, _ := bank(t)
	c, err := Open(db, Settings{})
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Exec(stampSchema); err != nil {
		t.Fatal(err)
	}
	c.Close()
	watch := start(t, "watch", "--db", db, "--every", "1ms")
	waitFor(t, watch, func(r Report) bool { return r.Count > 0 })
	began := time.Now()
	stamped, err := start(t, "stamp", "--db", db, "--rate", "200", "--count", "100").Wait()
	took := time.Since(began) // Load can only lengthen this, unlike the time since the first commit.
	if err != nil {
		t.Fatal(err)
	}
	waitFor(t, watch, func(r Report) bool { return r.Seq == 100 })
	seen, err := watch.Finish()
	if err != nil {
		t.Fatal(err)
	}
	if len(stamped.Values) != 100 || len(seen.Values) != 100 {
		t.Fatalf("%d stamps, %d seen", len(stamped.Values), len(seen.Values))
	}
	if took < 400*time.Millisecond {
		t.Errorf("100 commits at 200/s took %v", took)
	}
}

func TestCheckpoints(t *testing.T) {
	db, record := bank(t)
	// the rate limit leaves time for checkpoints between commits
	b := start(t, "bank", "--db", db, "--oracle", record, "--rate", "500")
	app := start(t, "checkpoint", "--db", db)
	waitFor(t, app, func(r Report) bool { return r.Count > 0 })
	ck, err := app.Finish()
	if err != nil {
		t.Fatal(err)
	}
	if int(ck.Count) != len(ck.Values) || ck.Count == 0 {
		t.Errorf("%+v", ck)
	}
	if _, err := b.Finish(); err != nil {
		t.Error(err)
	}
}

func TestUnknownApplication(t *testing.T) {
	if code := Main([]string{"nonsense"}, os.Stdout, os.Stderr); code != 2 {
		t.Errorf("exit status %d, want 2", code)
	}
}
