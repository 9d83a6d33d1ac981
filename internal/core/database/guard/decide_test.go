package guard

import (
	"path/filepath"
	"slices"
	"testing"
	"time"
)

// The node publishes a list of its writable databases, and the guard process makes them read-only when the
// lease ends. If the list grows within an epoch, the guard must handle only the additions. In a new epoch, it
// must handle the whole list again.
func TestEachIsDealtWithOnce(t *testing.T) {
	g := &guard{}
	publish := func(epoch uint64, names ...string) (left []string) {
		t.Helper()
		v := view{slot: slot{epoch: epoch}}
		for _, name := range names {
			v.table.Databases = append(v.table.Databases, Database{Name: name, Path: "/" + name})
		}
		v.table.Databases = g.unhandled(v)
		for _, db := range v.table.Databases {
			left = append(left, db.Name)
		}
		g.handled.add(v)
		return left
	}
	for _, turn := range []struct {
		epoch       uint64
		lists, left []string
	}{
		{1, []string{"a", "b"}, []string{"a", "b"}},
		{1, []string{"a", "b", "c"}, []string{"c"}},
		{1, []string{"a", "b", "c"}, nil},
		{1, []string{"a", "b", "c", "d"}, []string{"d"}},
		{1, []string{"a", "b", "c", "d"}, nil},
		{2, []string{"a", "c"}, []string{"a", "c"}},
		{2, []string{"a", "c"}, nil},
	} {
		if left := publish(turn.epoch, turn.lists...); !slices.Equal(left, turn.left) {
			t.Errorf("epoch %d, list %v: %v is left, want %v", turn.epoch, turn.lists, left, turn.left)
		}
	}
}

// The guard process must also watch a database that becomes writable just as the lease ends.
func TestOpenedWhileTheEpochEnds(t *testing.T) {
	node, shared := newTestPage(t)
	var writer tableWriter
	publish := func(epoch uint64, names ...string) {
		t.Helper()
		s := slot{epoch: epoch, deadline: time.Second}
		var open table
		for _, name := range names {
			open.Databases = append(open.Databases, Database{Name: name, Path: filepath.Join(t.TempDir(), name)})
		}
		if err := writer.writeSlot(node, &s, open); err != nil {
			t.Fatal(err)
		}
		node.put(s)
	}
	g := &guard{page: shared, targets: map[string]*target{}, closing: map[string]chan struct{}{}, opening: make(chan struct{}, maxPrepares)}
	publish(3, "a")
	v, err := shared.read()
	if err != nil {
		t.Fatal(err)
	}
	g.syncTargets(v)
	publish(3, "a", "b")
	v = g.seal(v)
	if node.fenced() != 3 || len(v.table.Databases) != 2 || g.targets["a"] == nil || g.targets["b"] == nil {
		t.Errorf("epoch %d is over; with %+v", node.fenced(), v.table.Databases)
	}
	for _, target := range g.targets {
		target.close()
		<-target.closed
	}
}

func TestOnlyNodeWithoutProgressIsHung(t *testing.T) {
	for name, c := range map[string]struct {
		change func(i int, s *nodeSample)
		want   bool
	}{
		"deadlocked":           {func(int, *nodeSample) {}, true},
		"frozen file system":   {func(_ int, s *nodeSample) { s.onDisk = true }, false},
		"frozen and suspended": {func(_ int, s *nodeSample) { s.onDisk, s.stopped = true, true }, false},
		"slow disk":            {func(i int, s *nodeSample) { s.onDisk = i%10 == 0 }, false},
		"many databases":       {func(i int, s *nodeSample) { s.pending = 100 - i/10 }, false},
		"suspended":            {func(i int, s *nodeSample) { s.pending, s.stopped = i, true }, true},
		"paused host": {func(i int, s *nodeSample) {
			s.at += time.Duration(min(i/5, 1)) * time.Minute
			s.pending, s.stopped = 100-i/10, i == 5
		}, false},
	} {
		var h hangDetector
		got := false
		for i := range 200 {
			s := nodeSample{at: time.Duration(i) * hangSampleInterval, pending: 1}
			c.change(i, &s)
			got = h.hung(s, time.Second) || got
		}
		if got != c.want {
			t.Errorf("%s: hung is %v", name, got)
		}
	}
}
