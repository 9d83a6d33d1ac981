package walstream_test

import (
	"bytes"
	"math/rand"
	"testing"

	"github.com/lsnode/lsnode/walstream"
)

// Pages round-trip whether or not compression was attempted, and compression resumes soon after a run of
// incompressible pages.
func TestPacker(t *testing.T) {
	rnd := rand.New(rand.NewSource(1))
	txn := &walstream.Txn{Header: walstream.Header{
		Database: "db", Kind: walstream.KindPages, PageSize: 4096, PageCount: 400, Post: walstream.Position{Epoch: 1, TXID: 1, Checksum: 1},
	}}
	pages := make([][]byte, txn.PageCount)
	for i := range pages {
		pages[i] = bytes.Repeat([]byte{byte(i)}, 4096)
		if i < 200 {
			rnd.Read(pages[i])
		}
	}
	txn.Pages = func(yield func(walstream.Page, error) bool) {
		for i, data := range pages {
			if !yield(walstream.Page{No: uint32(i + 1), Data: data}, nil) {
				return
			}
		}
	}
	size, next := 0, 0
	err := walstream.Encode(txn, func(b []byte) error {
		size += len(b)
		r, err := walstream.DecodeRecord(b)
		if err != nil {
			return err
		}
		for p, err := range r.Pages {
			if err != nil || p.No != uint32(next+1) || !bytes.Equal(p.Data, pages[next]) {
				t.Fatalf("page %d, expected %d: %v", p.No, next+1, err)
			}
			next++
		}
		return nil
	})
	if err != nil || next != len(pages) {
		t.Fatalf("%d pages: %v", next, err)
	}
	if size > (200+20)*4096 {
		t.Errorf("%d bytes: pages that could be compressed were not", size)
	}
}
