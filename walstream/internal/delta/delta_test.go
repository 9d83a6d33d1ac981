package delta

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/internal/wire"
	"github.com/lsnode/lsnode/walstream/internal/wiretest"
	"github.com/lsnode/lsnode/walstream/pagesum"
)

// database is a set of incompressible pages, so that only their previous images can make a delta small.
type database struct {
	r     *rand.Rand
	pages map[uint32][]byte
	table *pagesum.Table
}

func newDatabase(r *rand.Rand, pageSize, count uint32) *database {
	d := &database{r: r, pages: map[uint32][]byte{}, table: pagesum.New(pageSize)}
	for no := uint32(1); no <= count; no++ {
		d.pages[no] = d.random(int(pageSize))
		d.table.Set(no, pagesum.Page(no, d.pages[no]))
	}
	return d
}

func (d *database) random(n int) []byte {
	b := make([]byte, 0, n+8)
	for len(b) < n {
		b = binary.LittleEndian.AppendUint64(b, d.r.Uint64())
	}
	return b[:n]
}

func (d *database) read(no uint32, buf []byte) bool { return copy(buf, d.pages[no]) == len(buf) }

// shifted returns the pages first to last, each with 20 new bytes that move the rest of the page.
func (d *database) shifted(first, last uint32) map[uint32][]byte {
	changed := map[uint32][]byte{}
	for no := first; no <= last; no++ {
		old := d.pages[no]
		changed[no] = slices.Concat(old[:100], d.random(20), old[100:len(old)-20])
	}
	return changed
}

// txn returns the transaction that writes the pages and leaves the database with count pages.
func (d *database) txn(count uint32, changed map[uint32][]byte) *walstream.Txn {
	update := d.table.Begin(count, nil)
	for no, data := range changed {
		update.Set(no, pagesum.Page(no, data))
	}
	return &walstream.Txn{
		Header: walstream.Header{
			Database: "db", Kind: walstream.KindPages, PageSize: d.table.PageSize(), PageCount: count,
			Time: time.UnixMilli(1_800_000_000_123).UTC(),
			Pre:  walstream.Position{Epoch: 3, TXID: 70_000, Checksum: d.table.Checksum()},
			Post: walstream.Position{Epoch: 3, TXID: 70_002, Checksum: update.Checksum()},
		},
		Pages: func(yield func(walstream.Page, error) bool) {
			for _, no := range slices.Sorted(maps.Keys(changed)) {
				if !yield(walstream.Page{No: no, Data: changed[no]}, nil) {
					return
				}
			}
		},
	}
}

func encode(t testing.TB, x *walstream.Txn, previous PageReader) []byte {
	t.Helper()
	s, err := Collect(x, previous)
	if err != nil {
		t.Fatal(err)
	}
	b, err := s.Encode(nil, 2*MaxBytes)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func (d *database) rebuild(b []byte) (*walstream.Txn, error) {
	parsed, err := Parse("db", b)
	if err != nil {
		return nil, err
	}
	return parsed.Rebuild(d.table, d.read)
}

// withCRC appends a valid checksum, so that malformed input reaches the parser.
func withCRC(body []byte) []byte {
	return binary.BigEndian.AppendUint32(slices.Clone(body), wire.CRC(body)^walstream.NameHash("db"))
}

func TestRoundTrip(t *testing.T) {
	r := wiretest.Seeded(t)
	d, small, large := newDatabase(r, 4096, 1100), newDatabase(r, 512, 9), newDatabase(r, 65536, 20)
	split := map[uint32][]byte{
		7:    slices.Concat(d.pages[7][:2048], make([]byte, 2048)),
		1101: slices.Concat(make([]byte, 2048), d.pages[7][2048:]),
	}
	evenOnly := func(no uint32, buf []byte) bool { return no%2 == 0 && d.read(no, buf) }
	for _, tt := range []struct {
		name     string
		d        *database
		txn      *walstream.Txn
		previous PageReader
		atMost   int
	}{
		{"moved bytes", d, d.txn(1100, d.shifted(1, 3)), d.read, 200},
		{"cells move to a new page", d, d.txn(1101, split), d.read, 150},
		{"a hundred pages", d, d.txn(1100, d.shifted(1, 100)), d.read, 100 * 100},
		// With some of the long tier's seeds, hash collisions hide the previous images of a few dozen pages.
		{"the maximum size", d, d.txn(1100, d.shifted(2, 1025)), d.read, 1024 * testenv.ByTier(100, 100, 500)},
		{"some images are missing", d, d.txn(1100, d.shifted(1, 4)), evenOnly, 2*4096 + 250},
		{"all images are missing", d, d.txn(1100, d.shifted(1, 1)), evenOnly, 4096 + 100},
		{"truncation without pages", d, d.txn(5, nil), d.read, 50},
		{"smallest pages", small, small.txn(9, small.shifted(9, 9)), small.read, 120},
		{"largest pages", large, large.txn(20, large.shifted(1, 20)), large.read, 20 * 200},
	} {
		t.Run(tt.name, func(t *testing.T) {
			b := encode(t, tt.txn, tt.previous)
			if len(b) > tt.atMost {
				t.Errorf("the delta has %d bytes, want at most %d", len(b), tt.atMost)
			}
			got, err := tt.d.rebuild(b)
			if err != nil {
				t.Fatal(err)
			}
			if !slices.EqualFunc(wiretest.Records(t, got), wiretest.Records(t, tt.txn), bytes.Equal) {
				t.Errorf("the rebuilt transaction differs; header %+v, want %+v", got.Header, tt.txn.Header)
			}
		})
	}
}

func TestHeaderKeepsWhatFollowersCount(t *testing.T) {
	d := newDatabase(wiretest.Seeded(t), 512, 2)
	x := d.txn(2, d.shifted(1, 1))
	x.Uncounted, x.WAL, x.Post.Epoch = true, walstream.WALPosition{Inode: 5, Frame: 9}, 8
	got, err := d.rebuild(encode(t, x, d.read))
	if err != nil {
		t.Fatal(err)
	}
	// Read the header back from its log record, where Uncounted shares a word with the location.
	logged, err := walstream.Decode(wiretest.Records(t, got)[0])
	if x.WAL = capturedWALPosition; err != nil || logged.Header != x.Header {
		t.Errorf("logged %+v, %v; want %+v", logged, err, x.Header)
	}
}

func TestTooLarge(t *testing.T) {
	d := newDatabase(wiretest.Seeded(t), 65536, 65)
	unread := func(uint32, []byte) bool { t.Error("a previous image was read"); return false }
	if _, err := Collect(d.txn(65, d.shifted(1, 65)), unread); !errors.Is(err, ErrTooLarge) {
		t.Errorf("more than MaxBytes: %v", err)
	}
	x := d.txn(65, d.shifted(1, 2))
	size := len(encode(t, x, d.read))
	for limit, want := range map[int]error{size: nil, size - 1: ErrTooLarge} {
		s, err := Collect(x, d.read)
		if err == nil {
			_, err = s.Encode([]byte("prefix"), limit)
		}
		if !errors.Is(err, want) {
			t.Errorf("%d bytes with a limit of %d: %v", size, limit, err)
		}
	}
}

func TestRebuildRejectsAnotherDatabase(t *testing.T) {
	for name, change := range map[string]func(*database){
		"other position":   func(d *database) { d.table.Set(4, pagesum.Page(4, d.pages[3])) },
		"other page size":  func(d *database) { d.table = pagesum.New(1024) },
		"unreadable page":  func(d *database) { delete(d.pages, 2) },
		"unnoticed damage": func(d *database) { d.pages[2][300]++ },
	} {
		d := newDatabase(wiretest.Seeded(t), 512, 4)
		b := encode(t, d.txn(4, d.shifted(1, 2)), d.read)
		change(d)
		if _, err := d.rebuild(b); !errors.Is(err, ErrMismatch) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestDamageIsRejected(t *testing.T) {
	d := newDatabase(wiretest.Seeded(t), 512, 4)
	b := encode(t, d.txn(4, d.shifted(1, 2)), d.read)
	if _, err := Parse("other", b); !errors.Is(err, walstream.ErrCorrupt) {
		t.Errorf("delta of another database: %v", err)
	}
	for i := range b {
		flipped := slices.Clone(b)
		flipped[i] ^= 0x10
		for _, damaged := range [][]byte{flipped, b[:i], withCRC(b[:min(i, len(b)-5)])} {
			if _, err := d.rebuild(damaged); !errors.Is(err, walstream.ErrCorrupt) {
				t.Fatalf("damage at byte %d: %v", i, err)
			}
		}
	}
}

// A short message can claim any number of pages, and a short frame can expand to any size.
func TestAllocationIsLimited(t *testing.T) {
	d := newDatabase(wiretest.Seeded(t), 65536, 1)
	h := d.txn(1<<30, nil).Header
	var bomb bytes.Buffer
	w, err := zstd.NewWriter(&bomb, zstd.WithWindowSize(1<<20), zstd.WithEncoderLevel(zstd.SpeedFastest))
	if err != nil {
		t.Fatal(err)
	}
	zeros := make([]byte, 32<<20)
	if _, err := w.Write(zeros); errors.Join(err, w.Close()) != nil {
		t.Fatal(err)
	}
	message := func(pages int, frame []byte) []byte {
		entries := make([]entry, pages)
		for i := range entries {
			entries[i].no = uint32(i + 1)
		}
		return withCRC(append(appendHeader(nil, &h, entries), frame...))
	}
	for name, b := range map[string][]byte{
		"too many pages":        message(512, bomb.Bytes()),
		"frame of unknown size": message(1, bomb.Bytes()),
		"frame of stated size":  message(1, w.EncodeAll(zeros, nil)),
		"many frames":           message(1, bytes.Repeat(w.EncodeAll(zeros[:65536], nil), 1000)),
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, err := d.rebuild(b)
		runtime.ReadMemStats(&after)
		if used := after.TotalAlloc - before.TotalAlloc; !errors.Is(err, walstream.ErrCorrupt) || used > MaxBytes {
			t.Errorf("%s: allocated %d bytes: %v", name, used, err)
		}
	}
}

func FuzzRebuild(f *testing.F) {
	d := newDatabase(rand.New(rand.NewPCG(1, 2)), 512, 8) // a fixed seed, because every fuzz worker needs this database
	for _, x := range []*walstream.Txn{
		d.txn(8, d.shifted(2, 4)), d.txn(3, nil), d.txn(9, map[uint32][]byte{9: bytes.Repeat([]byte("abcdefgh"), 64)}),
	} {
		b := encode(f, x, d.read)
		f.Add(b[:len(b)-4])
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		x, err := d.rebuild(withCRC(body))
		if err != nil {
			if !errors.Is(err, walstream.ErrCorrupt) && !errors.Is(err, ErrMismatch) {
				t.Errorf("unexpected kind of error: %v", err)
			}
			return
		}
		wiretest.Records(t, x) // the log must accept every rebuilt transaction
	})
}

func BenchmarkDelta(b *testing.B) {
	d := newDatabase(wiretest.Seeded(b), 4096, 100)
	for _, pages := range []uint32{3, 100} {
		x := d.txn(100, d.shifted(1, pages))
		b.Run(fmt.Sprintf("encode %d pages", pages), func(b *testing.B) {
			for b.Loop() {
				encode(b, x, d.read)
			}
		})
		b.Run(fmt.Sprintf("rebuild %d pages", pages), func(b *testing.B) {
			encoded := encode(b, x, d.read)
			for b.Loop() {
				if _, err := d.rebuild(encoded); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
