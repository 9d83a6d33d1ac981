package index

import (
	"errors"
	"hash/crc32"
	"testing"
	"time"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/txlog/internal/format"
)

// footer returns the footer body of a sample segment with added, discarded and incomplete transactions.
func footer(t testing.TB) []byte {
	x := New()
	at := func(off int64) format.Location { return format.Location{Seg: 1, Off: off} }
	header := func(name string, pre, post walstream.TXID) *walstream.Header {
		return &walstream.Header{
			Database: name, Kind: walstream.KindPages, PageSize: 4096, PageCount: 9, Time: time.UnixMilli(5).UTC(),
			Pre: walstream.Position{Epoch: 1, TXID: pre, Checksum: 1}, Post: walstream.Position{Epoch: 1, TXID: post, Checksum: 1},
		}
	}
	first := header("a", 1, 2)
	x.Add(first, at(100), at(100), at(200))
	x.Add(header("a", 2, 3), at(200), at(200), at(300))
	x.Add(header("b", 1, 2), format.Location{Seg: 0, Off: 900}, at(300), at(400))
	x.Void(&format.Void{Database: "a", From: at(200), Last: *first}, at(400), at(500))
	x.Rebase(header("c", 0, 3), at(500), at(600))
	x.Void(&format.Void{Database: "c", Forget: true}, at(600), at(700))
	entries := x.Entries(1, map[string]struct{}{"a": {}, "b": {}, "c": {}}, map[string]format.Partial{"d": {Start: at(700), Parts: 2}})
	b := format.AppendFooter(nil, 800, entries)
	if len(entries) != 4 {
		t.Fatalf("%d entries", len(entries))
	}
	return b[:len(b)-format.FooterTail]
}

// FuzzFooter checks that a valid footer can be re-encoded, parsed again and loaded into an index.
func FuzzFooter(f *testing.F) {
	f.Add(footer(f))
	parse := func(b []byte) ([]format.Entry, error) {
		return format.ParseFooter(b, crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		entries, err := parse(b)
		if err != nil {
			if !errors.Is(err, walstream.ErrCorrupt) {
				t.Fatal(err)
			}
			return
		}
		again, err := parse(format.AppendFooter(nil, 0, entries)[:len(b)])
		if err != nil || len(again) != len(entries) {
			t.Fatalf("%d entries, then %d: %v", len(entries), len(again), err)
		}
		x := New()
		for i := range entries {
			x.Load(3, 2, &entries[i])
		}
		x.DropBefore(4, nil)
	})
}
