package events

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

// open opens a log and closes it when the test ends.
func open(t *testing.T, o Options) *Log {
	t.Helper()
	l, err := Open(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := l.Close(); err != nil {
			t.Error(err)
		}
	})
	return l
}

// formatEvents formats events as "ID type database" lines.
func formatEvents(events []Event) string {
	var b strings.Builder
	for _, e := range events {
		fmt.Fprintf(&b, "%d %s %s\n", e.ID, e.Type, e.Database)
	}
	return b.String()
}

func TestSince(t *testing.T) {
	l := open(t, Options{Node: "n1", Notable: 3, Commits: 2})
	for i := range 4 {
		l.Add(Event{Type: Commit, Database: fmt.Sprint("c", i)})
		l.Add(Event{Type: Role, Database: fmt.Sprint("r", i)})
	}
	for _, tt := range []struct {
		since uint64
		want  string
		gap   bool
	}{
		{0, "4 role r1\n5 commit c2\n6 role r2\n7 commit c3\n8 role r3\n", false},
		// A reader that resumes after event 1 is told of a gap, because event 2 is no longer retained.
		{1, "4 role r1\n5 commit c2\n6 role r2\n7 commit c3\n8 role r3\n", true},
		// The reader has missed event 3, but a missed commit event does not count as a gap.
		{2, "4 role r1\n5 commit c2\n6 role r2\n7 commit c3\n8 role r3\n", false},
		{6, "7 commit c3\n8 role r3\n", false},
		{8, "", false},
		{9, "4 role r1\n5 commit c2\n6 role r2\n7 commit c3\n8 role r3\n", true}, // an ID that this log has not assigned
	} {
		got, gap, _ := l.Since(tt.since)
		if formatEvents(got) != tt.want || gap != tt.gap {
			t.Errorf("since %d: %v\n%s\nwant %v\n%s", tt.since, gap, formatEvents(got), tt.gap, tt.want)
		}
	}
	if got := l.Newest(); got != 8 {
		t.Errorf("newest is %d", got)
	}
}

func TestWaiting(t *testing.T) {
	l := open(t, Options{})
	_, _, more := l.Since(0)
	select {
	case <-more:
		t.Fatal("there are events before the first")
	default:
	}
	l.Add(Event{Type: Role})
	select {
	case <-more:
	default:
		t.Fatal("nobody was told of the first event")
	}
}

func TestRestart(t *testing.T) {
	path := filepath.Join(t.TempDir(), "events.jsonl")
	l := open(t, Options{Path: path, Node: "n1"})
	l.Add(Event{Type: Role, Role: "primary", Time: time.Date(2026, 1, 2, 3, 4, 5, 6789, time.UTC)})
	l.Add(Event{Type: Commit, Database: "app"})
	l.Add(Event{Type: Member, Member: "n2", Change: ChangeDead})
	before, _, _ := l.Since(0)
	waitForContent(t, path, `"id":3`)
	// Simulate a crash by reopening the file without closing the log.
	again := open(t, Options{Path: path, Node: "n1"})
	kept, gap, _ := again.Since(0)
	want := []Event{before[0], before[2]}
	if !reflect.DeepEqual(kept, want) || gap {
		t.Errorf("kept %+v, %v\nwant %+v", kept, gap, want)
	}
	again.Add(Event{Type: Started})
	news, gap, _ := again.Since(before[2].ID)
	if len(news) != 1 || news[0].ID <= before[2].ID || gap {
		t.Errorf("after the restart: %+v, %v", news, gap)
	}
}

// IDs are not reused after a power loss that discards unsynced writes.
func TestPowerLoss(t *testing.T) {
	path := filepath.Join(t.TempDir(), "events.jsonl")
	l := open(t, Options{Path: path})
	for i := range 3 * idBlock / 2 {
		l.Add(Event{Type: Commit, Database: fmt.Sprint(i)})
	}
	l.Add(Event{Type: Role})
	newest := l.Newest()
	all := waitForContent(t, path, `"type"`)
	if bytes.Count(all, []byte(`"reserved"`)) < 2 {
		t.Fatalf("no second reservation:\n%s", all)
	}
	// cut the file in the middle of the last line, as a power loss might
	if err := os.WriteFile(path, all[:bytes.Index(all, []byte(`"type"`))], 0o600); err != nil {
		t.Fatal(err)
	}
	again := open(t, Options{Path: path})
	again.Add(Event{Type: Role})
	if got := again.Newest(); got <= newest {
		t.Errorf("ID %d was given after %d", got, newest)
	}
}

func TestFileStaysSmall(t *testing.T) {
	path := filepath.Join(t.TempDir(), "events.jsonl")
	l := open(t, Options{Path: path, Notable: 10})
	for range 1000 {
		l.Add(Event{Type: Role, Reason: strings.Repeat("x", 100)})
	}
	text := waitForContent(t, path, `"id":1000`)
	if lines := bytes.Count(text, []byte("\n")); lines > 21+1 {
		t.Errorf("%d lines for 10 events", lines)
	}
	again := open(t, Options{Path: path, Notable: 10})
	kept, _, _ := again.Since(0)
	if len(kept) != 10 || kept[9].ID != 1000 {
		t.Errorf("kept %s", formatEvents(kept))
	}
}

// failingStorage simulates a bad disk. Its reserve method blocks until the hangs channel is closed, and then
// fails.
type failingStorage struct {
	storage
	hangs chan struct{}
}

func (d *failingStorage) reserve(uint64) error {
	<-d.hangs
	return errors.New("disk full")
}

// A hung disk does not block Add. A full disk stops persistence, but the log keeps working in memory.
func TestDiskFails(t *testing.T) {
	l := open(t, Options{Path: filepath.Join(t.TempDir(), "events.jsonl"), Notable: 10})
	d := &failingStorage{storage: l.writer.storage, hangs: make(chan struct{})}
	l.writer.storage = d // safe because the writer has not used its storage yet
	for range 100 {
		l.Add(Event{Type: Role}) // would block forever if Add waited for the disk
	}
	if got, _, _ := l.Since(90); len(got) != 10 {
		t.Errorf("%+v", got)
	}
	if n := len(l.writer.pending); n > 20 {
		t.Errorf("%d events wait for the disk", n)
	}
	close(d.hangs)
	l.Add(Event{Type: Role})
	if got, _, _ := l.Since(100); len(got) != 1 {
		t.Errorf("%+v", got)
	}
}

// waitForContent waits until the file contains part and ends with a newline, and returns its content.
func waitForContent(t *testing.T, path, part string) []byte {
	t.Helper()
	var text []byte
	testenv.Eventually(t, "the file has "+part, func() bool {
		text, _ = os.ReadFile(path)
		return bytes.Contains(text, []byte(part)) && bytes.HasSuffix(text, []byte("\n"))
	}, func() any { return string(text) })
	return text
}

func TestConcurrent(t *testing.T) {
	l := open(t, Options{Path: filepath.Join(t.TempDir(), "events.jsonl"), Notable: 100, Commits: 100})
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			for range 300 {
				l.Add(Event{Type: Commit})
				l.Add(Event{Type: Role})
			}
		})
	}
	last, gaps := uint64(0), 0
	for last < 2400 {
		events, gap, more := l.Since(last)
		if gap {
			gaps++
		}
		for _, e := range events {
			if e.ID <= last {
				t.Fatalf("event %d after %d", e.ID, last)
			}
			last = e.ID
		}
		if len(events) == 0 {
			<-more
		}
	}
	wg.Wait()
	t.Logf("%d gaps", gaps)
}

func TestStream(t *testing.T) {
	events := []Event{
		{ID: 7, Type: Role, Node: "n1", Role: "primary", Was: "follower", Epoch: 3, Reason: "line\nend", Time: time.Unix(1e9, 0).UTC()},
		{Type: Gap, Node: "n1", Time: time.Unix(1e9, 0).UTC()},
		{ID: 8, Type: Commit, Node: "n1", Database: "app", TXID: "0000000000000009", Commits: 2, Time: time.Unix(1e9, 0).UTC()},
	}
	text := []byte("retry: 1000\n\n" + Heartbeat)
	var err error
	for _, e := range events {
		if text, err = AppendSSE(text, e); err != nil {
			t.Fatal(err)
		}
		text = append(text, Heartbeat...)
	}
	if want := "id: 7\nevent: role\ndata: {\"id\":7,"; !strings.Contains(string(text), want) {
		t.Errorf("no %q in\n%s", want, text)
	}
	r := NewReader(bytes.NewReader(text))
	for _, want := range events {
		if got, err := r.Next(); err != nil || got != want {
			t.Errorf("read %+v, %v\nwant %+v", got, err, want)
		}
	}
	if _, err := r.Next(); err != io.EOF {
		t.Errorf("at the end: %v", err)
	}
}

func FuzzReader(f *testing.F) {
	f.Add([]byte("id: 1\nevent: role\ndata: {\"id\":1,\"type\":\"role\"}\n\n: alive\n\n"))
	f.Add([]byte("data: {\ndata: \"type\":\"x\"}\r\n\r\n"))
	f.Fuzz(func(t *testing.T, text []byte) {
		r := NewReader(bytes.NewReader(text))
		for range len(text) + 1 {
			e, err := r.Next()
			if err == io.EOF {
				return
			}
			if err == nil && e.Type == "" {
				t.Fatal("an event without a type")
			}
		}
		t.Fatal("the stream does not end")
	})
}

func FuzzFile(f *testing.F) {
	f.Add([]byte("{\"reserved\":4096}\n{\"id\":1,\"type\":\"role\"}\n{\"id\":2"))
	f.Fuzz(func(t *testing.T, text []byte) {
		events, reserved, err := parse(bytes.NewReader(text))
		if err != nil {
			t.Fatal(err)
		}
		last := uint64(0)
		for _, e := range events {
			if e.ID <= last || e.ID > reserved {
				t.Fatalf("event %d after %d, reserved %d", e.ID, last, reserved)
			}
			last = e.ID
		}
	})
}

// Open rejects an events file with a newer format version and leaves it unchanged. Starting over would lose the
// file's record of used event IDs. A file without a version is accepted.
func TestFileOfLaterVersion(t *testing.T) {
	path := filepath.Join(t.TempDir(), "events.jsonl")
	later := `{"version":2,"spans":[[1,4096]]}` + "\n"
	if err := os.WriteFile(path, []byte(later), 0o600); err != nil {
		t.Fatal(err)
	}
	_, err := Open(Options{Path: path})
	if err == nil || !strings.Contains(err.Error(), path+": format version 2 is not supported (expected 1); a newer lsnode wrote the file, so upgrade this node") {
		t.Errorf("opened with %v", err)
	}
	if got, _ := os.ReadFile(path); string(got) != later {
		t.Errorf("it became %q", got)
	}
	if err := os.WriteFile(path, []byte(`{"reserved":4096}`+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	l := open(t, Options{Path: path})
	l.Add(Event{Type: Started})
	if got, _, _ := l.Since(0); len(got) != 1 || got[0].ID != 4097 {
		t.Errorf("after a file without a version: %+v", got)
	}
	waitForContent(t, path, `"version":1`)
}

// After a temporary disk error, the event log resumes writing its file. The file must then account for the
// event IDs assigned in the meantime, so that a restart does not reuse them.
func TestDiskRecovers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := Options{Path: filepath.Join(t.TempDir(), "events.jsonl"), Notable: 8}
		l, err := Open(o)
		if err != nil {
			t.Fatal(err)
		}
		f := l.writer.storage.(*file)
		defer f.f.Close()
		if f.f, err = os.Open(o.Path); err != nil { // Writes to this read-only descriptor fail.
			t.Fatal(err)
		}
		l.Add(Event{Type: Role})
		for range 2 * idBlock {
			synctest.Wait()
			l.Add(Event{Type: Commit})
		}
		used := l.Newest()
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
		if l, err = Open(o); err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		if all, _, _ := l.Since(0); l.Newest() < used || len(all) != 1 {
			t.Errorf("after a restart, IDs continue from %d instead of %d, and the events are %v", l.Newest(), used, all)
		}
	})
}
