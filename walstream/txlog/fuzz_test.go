package txlog

import (
	"errors"
	"math/rand/v2"
	"slices"
	"testing"
)

// sample returns the files of a two-segment log that contains transactions and every kind of metadata entry.
func sample(t testing.TB) *memFS {
	rnd := rand.New(rand.NewPCG(1, 1))
	m := newMemFS(rnd)
	l := openLog(t, t.TempDir(), Options{SegmentSize: 4 << 10, fs: m})
	want := fill(t, l, rnd, "a", 2)
	fill(t, l, rnd, "b", 1)
	if err := errors.Join(l.Void("a", want[0].Post), l.Base(base("c", want[1].Post))); err != nil {
		t.Fatal(err)
	}
	fill(t, l, rnd, "a", 2)
	if err := l.Forget("c"); err != nil {
		t.Fatal(err)
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	return m
}

// For arbitrary file contents, the log must not panic, and Open may fail only with a CorruptError.
func FuzzOpen(f *testing.F) {
	m := sample(f)
	first, second := m.files[segmentName(1)].data, m.files[segmentName(2)].data
	f.Add(first, second, -1, byte(0))
	f.Add(first, second, 700, byte(1))
	f.Add(second, first, 20, byte(1))
	f.Add(first[:len(first)-5], second[:100], 0, byte(0))
	f.Fuzz(func(t *testing.T, first, second []byte, at int, change byte) {
		m := newMemFS(rand.New(rand.NewPCG(1, 1)))
		for i, b := range [][]byte{first, second} {
			b = slices.Clone(b)
			if at >= 0 && at < len(b) {
				b[at] ^= change
			}
			m.files[segmentName(uint64(i+1))] = newMemFile(m, b)
		}
		l, err := Open(t.TempDir(), Options{SegmentSize: 4 << 10, fs: m})
		if err != nil {
			var damage *CorruptError
			if !errors.As(err, &damage) {
				t.Fatal(err)
			}
			return
		}
		for _, db := range l.Databases() {
			for x, err := range l.Since(db, l.First(db)) {
				if err != nil {
					break
				}
				for range x.Pages {
				}
			}
			l.At(db, 2)
			_ = l.Void(db, l.First(db))
		}
		_, _ = l.Trim(l.Last, 1)
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
	})
}
