package guard

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

func newTestPage(t *testing.T) (node, guard *page) {
	t.Helper()
	node, err := newPage()
	if err != nil {
		t.Fatal(err)
	}
	other, err := os.OpenFile(fmt.Sprintf("/proc/self/fd/%d", node.file.Fd()), os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	if guard, err = openPage(other); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := errors.Join(node.close(), guard.close()); err != nil {
			t.Error(err)
		}
	})
	return node, guard
}

func TestPage(t *testing.T) {
	node, guard := newTestPage(t)
	if v, err := guard.read(); err != nil || !reflect.DeepEqual(v, view{}) {
		t.Errorf("before anything was said: %+v, %v", v, err)
	}
	var writer tableWriter
	for i := range 20 { // Vary the table's size, so that it both grows and shrinks.
		want := view{slot: slot{epoch: uint64(i), deadline: time.Duration(i) * time.Second, group: i, leaving: i%2 == 1}}
		want.table = table{Node: "a", Margin: 1, Lease: 2, Voters: []cluster.Peer{{ID: "b", Address: "h:1"}}}
		want.table.Databases = []Database{{Name: "app", Path: "/" + strings.Repeat("x", (i*7919)%5000)}}
		if err := writer.writeSlot(node, &want.slot, want.table); err != nil {
			t.Fatal(err)
		}
		node.put(want.slot)
		if got, err := guard.read(); err != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("got %+v, %v, want %+v", got, err, want)
		}
	}
	guard.setFenced(7)
	guard.setFenced(5)
	guard.setBeat(9)
	if node.fenced() != 7 || node.beat() != 9 {
		t.Errorf("fenced %d, beat %d", node.fenced(), node.beat())
	}
}

// If the node dies while it updates the shared memory, the previous state remains readable.
func TestPageOfDeadWriter(t *testing.T) {
	node, guard := newTestPage(t)
	var writer tableWriter
	s := slot{epoch: 1}
	if err := writer.writeSlot(node, &s, table{Node: "first"}); err != nil {
		t.Fatal(err)
	}
	node.put(s)
	next := slot{epoch: 2}
	if err := writer.writeSlot(node, &next, table{Node: "second"}); err != nil {
		t.Fatal(err)
	}
	// Simulate a node that dies in mid-update. Shared memory has two slots for the node's state: write to the
	// inactive slot, but do not make it current.
	at := wordSlots + slotWords*int((node.load(wordTurn)+1)%2)
	node.store(at, 2)
	if v, err := guard.read(); err != nil || v.epoch != 1 || v.table.Node != "first" {
		t.Errorf("%+v, %v", v, err)
	}
}

// A reader of the shared memory never sees parts of two different updates, however fast the writer is.
func TestPageIsReadWhole(t *testing.T) {
	testenv.Extended(t, "is slow")
	node, guard := newTestPage(t)
	// For speed, only every 100th update rewrites the list of databases.
	const each = 100
	stop := make(chan struct{})
	var wg sync.WaitGroup
	defer wg.Wait()
	defer close(stop)
	wg.Go(func() {
		var writer tableWriter
		var s slot
		for i := uint64(1); ; i++ {
			s.epoch, s.deadline = i, time.Duration(i)
			if i%each == 1 {
				if err := writer.writeSlot(node, &s, table{Node: fmt.Sprint((i - 1) / each)}); err != nil {
					t.Error(err)
					return
				}
			}
			node.put(s)
			select {
			case <-stop:
				return
			default:
			}
		}
	})
	last, states := uint64(0), 0
	end := time.Now().Add(30 * time.Second)
	// Continue until the reader has also seen 20 different updates. On one CPU, many reads can pass without the
	// writer running.
	for reads := 0; reads < 500_000 || states < 20; reads++ {
		if reads%1000 == 0 && time.Now().After(end) {
			t.Fatalf("%d reads have seen %d states", reads, states)
		}
		v, err := guard.read()
		if err != nil {
			t.Fatal(err)
		}
		if v.epoch != uint64(v.deadline) || v.epoch != 0 && v.table.Node != fmt.Sprint((v.epoch-1)/each) {
			t.Fatalf("mixed: %+v", v)
		}
		if v.epoch != last {
			last, states = v.epoch, states+1
		}
	}
}

func TestOpenPageRefuses(t *testing.T) {
	later := make([]byte, pageSize) // shared memory written by a newer version
	binary.NativeEndian.PutUint64(later, pageMagic)
	binary.NativeEndian.PutUint64(later[8:], pageVersion+1)
	for name, content := range map[string][]byte{"short": make([]byte, 100), "of somebody else": make([]byte, pageSize), "later": later} {
		path := filepath.Join(t.TempDir(), "page")
		if err := os.WriteFile(path, content, 0o600); err != nil {
			t.Fatal(err)
		}
		f, err := os.OpenFile(path, os.O_RDWR, 0)
		if err != nil {
			t.Fatal(err)
		}
		_, err = openPage(f)
		if !errors.Is(err, errPage) {
			t.Errorf("%s: %v", name, err)
		}
		if name == "later" && !strings.Contains(err.Error(), fmt.Sprintf("version %d, this binary supports %d; the guard must run the same binary as its node", pageVersion+1, pageVersion)) {
			t.Errorf("a later version: %v", err)
		}
		f.Close()
	}
}

func TestDecide(t *testing.T) {
	const ms = time.Millisecond
	open := table{Margin: 100 * ms, Lease: 600 * ms, Databases: []Database{{Name: "app"}}}
	at := func(deadline time.Duration, t table) view {
		return view{slot: slot{epoch: 3, deadline: deadline}, table: t}
	}
	const dead, stopped, held = 1, 2, 4
	hold, fence := decision{step: stepHold, wait: holdPollInterval}, decision{step: stepFence}
	for name, c := range map[string]struct {
		node int
		v    view
		want decision // Expected decision when the clock reads 1000 ms.
	}{
		"nothing is open":                     {0, at(0, table{}), decision{wait: idlePollInterval}},
		"the lease goes on for long":          {0, at(9000*ms, open), decision{wait: pollInterval}},
		"a look whether it stands still":      {0, at(1260*ms, open), decision{wait: 10 * ms}},
		"it does not":                         {0, at(1240*ms, open), decision{wait: pollInterval}},
		"nor near the lease's end":            {0, at(1110*ms, open), decision{wait: 10 * ms}},
		"it stands still":                     {stopped, at(1240*ms, open), hold},
		"the lease's end is near":             {0, at(1100*ms, open), hold},
		"the end of a lease without a margin": {0, at(1010*ms, table{Lease: 600 * ms, Databases: open.Databases}), decision{wait: 10 * ms}},
		"the last moment":                     {held, at(1000*ms+1, open), hold},
		"the end":                             {0, at(1000*ms, open), fence},
		"the end, held":                       {held, at(1000*ms, open), hold},
		"the end of its grace, held":          {held, at(975*ms, open), fence},
		"it died within its lease":            {dead, at(9000*ms, open), fence},
		"it died with nothing open":           {dead, at(9000*ms, table{}), decision{step: stepExit}},
		"an only voter":                       {stopped, at(forever, open), decision{wait: idlePollInterval}},
		"an only voter died":                  {dead, at(forever, open), decision{step: stepExit}},
		"the node leaves":                     {0, view{slot: slot{leaving: true}, table: open}, decision{step: stepExit}},
		"opened before there was any lease":   {0, at(0, open), fence},
	} {
		if got := decide(1000*ms, c.node&dead != 0, c.node&stopped != 0, c.node&held != 0, c.v); got != c.want {
			t.Errorf("%s: %+v, want %+v", name, got, c.want)
		}
	}
}

// The guard process starts blocking writers one safety margin before the lease deadline. If a renewal changes
// that margin, the guard must use the new value.
func TestMarginFollowsDeadline(t *testing.T) {
	c, err := Open(Config{Timing: cluster.TimingLAN()})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if err := c.Opening(Database{Name: "app"}); err != nil {
		t.Fatal(err)
	}
	for _, timing := range []cluster.Timing{cluster.TimingWAN(), cluster.TimingLAN()} {
		c.LeaseTiming(1, time.Hour, timing.Timing)
		v, err := c.page.read()
		if err != nil {
			t.Fatal(err)
		}
		hold := time.Hour - timing.Margin
		if decide(hold-1, false, false, false, v).step != stepWait || decide(hold, false, false, false, v).step != stepHold {
			t.Errorf("writers are not held from %v before the deadline: %+v", timing.Margin, v)
		}
	}
}

func TestLastLease(t *testing.T) {
	var l lastLease
	for _, s := range []slot{{epoch: 1, deadline: 50}, {epoch: 2, deadline: 10}, {epoch: 2, deadline: 30}, {epoch: 2, deadline: forever}, {epoch: 2}} {
		l.observe(s)
	}
	if got := l.remaining(2, 25); got != 5 {
		t.Errorf("%d left, want 5", got)
	}
	if got := l.remaining(1, 25); got != 0 {
		t.Errorf("of another epoch %d are left", got)
	}
}

func TestLate(t *testing.T) {
	dir := t.TempDir()
	if got, err := readLate(dir); err != nil || got != (Late{}) {
		t.Errorf("never: %+v, %v", got, err)
	}
	at := time.Date(2026, 1, 2, 3, 4, 5, 6, time.UTC)
	for i, late := range []time.Duration{3, 9, 5} {
		if err := addLate(dir, late, at.Add(time.Duration(i))); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := readLate(dir); err != nil || got != (Late{Count: 3, Worst: 9, Last: at.Add(2)}) {
		t.Errorf("got %+v, %v", got, err)
	}
	if left, err := filepath.Glob(filepath.Join(dir, "*")); err != nil || len(left) != 1 {
		t.Errorf("it leaves %v, %v", left, err)
	}
	for _, text := range []string{"", "{", `{"version":2,"count":1}`, `{"version":1,"count":-1}`} {
		if err := os.WriteFile(filepath.Join(dir, lateFile), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		got, err := readLate(dir)
		if err == nil || got != (Late{}) {
			t.Errorf("%q reads as %+v", text, got)
		}
		if strings.Contains(text, `"version":2`) && !strings.Contains(err.Error(), "written by a newer lsnode (format version 2, supported up to 1); upgrade this node") {
			t.Errorf("a later version: %v", err)
		}
	}
	if err := addLate(dir, 7, at); err != nil {
		t.Fatal(err)
	}
	if got, err := readLate(dir); err != nil || got.Count != 1 {
		t.Errorf("begun anew: %+v, %v", got, err)
	}
}

func TestLockCovers(t *testing.T) {
	for line, want := range map[string]bool{
		"lock:\t1: OFDLCK ADVISORY  WRITE -1 fe:00:9977940 120 120": true,
		"lock:\t2: POSIX  ADVISORY  WRITE 42 fe:00:9977940 100 127": true,
		"lock:\t1: OFDLCK ADVISORY  WRITE -1 fe:00:9977940 0 EOF":   true,
		"lock:\t1: OFDLCK ADVISORY  READ  -1 fe:00:9977940 120 120": false,
		"lock:\t1: OFDLCK ADVISORY  WRITE -1 fe:00:9977940 121 128": false,
		"lock:\t1: FLOCK  ADVISORY  WRITE":                          false,
		"pos:\t0":                                                   false,
		"":                                                          false,
	} {
		if got := lockCovers(line, sqlitefile.LockWrite); got != want {
			t.Errorf("%q: %v", line, got)
		}
	}
}

func FuzzLockCovers(f *testing.F) {
	f.Add("lock:\t1: OFDLCK ADVISORY  WRITE -1 fe:00:9977940 120 120")
	f.Fuzz(func(_ *testing.T, line string) { lockCovers(line, sqlitefile.LockWrite) })
}

// A nil Client, which a node without a guard uses, does nothing.
func TestNilClient(t *testing.T) {
	var c *Client
	c.Lease(1, 1)
	c.Group(1)
	if err := errors.Join(c.Opening(Database{Name: "a"}), c.Closed("a"), c.Voters(nil), c.Close()); err != nil || c.Fenced(1) || c.Status() != (Status{}) {
		t.Error(err)
	}
}

// The guard process polls only rarely while the node's lease is unlimited, as in a one-voter cluster. The node
// must wake the guard when an unlimited lease changes to one with a deadline, but not on ordinary renewals.
func TestCalledWhenTheLeaseBeginsToEnd(t *testing.T) {
	c, err := Open(Config{Node: "a", DataDir: t.TempDir(), Timing: testTiming})
	if err != nil {
		t.Fatal(err)
	}
	called, alarm, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer called.Close()
	c.setAlarm(alarm)
	for _, deadline := range []time.Duration{forever, forever, time.Hour, 2 * time.Hour, forever, time.Hour} {
		c.Lease(1, deadline)
	}
	if err := alarm.Close(); err != nil {
		t.Fatal(err)
	}
	if calls, err := io.ReadAll(called); len(calls) != 2 || err != nil {
		t.Errorf("called %d times, %v; want 2", len(calls), err)
	}
}

// Readers must keep seeing the old list of databases until a new one is published, even after a failed write
// and a retry.
func TestTableThatHoldsOutlivesAFailedWrite(t *testing.T) {
	node, guard := newTestPage(t)
	var writer tableWriter
	s := slot{epoch: 1}
	if err := writer.writeSlot(node, &s, table{Node: "holds"}); err != nil {
		t.Fatal(err)
	}
	node.put(s)
	memory := node.file
	readOnly, err := os.Open(fmt.Sprintf("/proc/self/fd/%d", memory.Fd()))
	if err != nil {
		t.Fatal(err)
	}
	defer readOnly.Close()
	node.file = readOnly
	if err := writer.writeSlot(node, &s, table{Node: "fails"}); err == nil {
		t.Fatal("written to a file that can't be")
	}
	node.file = memory
	if err := writer.writeSlot(node, &s, table{Node: "later"}); err != nil {
		t.Fatal(err)
	}
	if v, err := guard.read(); err != nil || v.table.Node != "holds" {
		t.Errorf("the page says %+v, %v", v.table, err)
	}
}

// writeSlot writes a complete table and stores its extent in s.
func (t *tableWriter) writeSlot(p *page, s *slot, v table) error {
	err := t.write(p, v)
	s.extent = t.extent
	return err
}
