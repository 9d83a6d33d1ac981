package txlog

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/lsnode/lsnode/walstream"
)

// Small synced appends use preallocated space, and bulk appends do not. After a process crash, Open
// discards the preallocated zeros without a warning.
func TestPreallocation(t *testing.T) {
	rnd, dir, other := newRand(t, 1), t.TempDir(), t.TempDir()
	l := openLog(t, dir, Options{})
	size := func() int64 {
		t.Helper()
		info, err := os.Stat(segments(t, dir)[0])
		if err != nil {
			t.Fatal(err)
		}
		return info.Size()
	}
	sync := func() {
		t.Helper()
		if err := l.Sync(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	var all []*walstream.Txn
	var filled int64
	for range 20 {
		all = append(all, fill(t, l, rnd, "a", 1)...)
		sync()
		if filled == 0 {
			filled = size() // The first append precedes any sync, so no preallocation is expected yet.
		} else if now := size(); now < preallocSize || filled >= preallocSize && now != filled {
			t.Errorf("the file has %d bytes, %d before", now, filled)
		} else {
			filled = now
		}
	}

	// Copy the segment as a process crash would leave it.
	name := segments(t, dir)[0]
	left, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(other, filepath.Base(name)), left, 0o600); err != nil {
		t.Fatal(err)
	}
	var logged bytes.Buffer
	again := openLog(t, other, Options{Logger: slog.New(slog.NewTextHandler(&logged, nil))})
	expect(t, again, "a", walstream.Position{}, all)
	if logged.Len() > 0 {
		t.Errorf("it says %s", logged.String())
	}

	all = append(all, fill(t, l, rnd, "a", 2*preallocSize/pageSize)...)
	sync()
	bulk := fill(t, l, rnd, "a", 2*preallocSize/pageSize)
	if end := l.tailLocked().end; size() != end {
		t.Errorf("the file has %d bytes, the records end at %d", size(), end)
	}
	all = append(all, bulk...)
	sync()
	all = append(all, fill(t, l, rnd, "a", 1)...)
	sync()
	all = append(all, fill(t, l, rnd, "a", 1)...)
	end := l.tailLocked().end
	if size() == end {
		t.Error("no zeros after small ones again")
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	if now := size(); now >= end+preallocSize/2 {
		t.Errorf("closed, the file has %d bytes, and the records end at %d", now, end)
	}
	expect(t, openLog(t, dir, Options{}), "a", walstream.Position{}, all)
}
