package sqlitefile_test

import (
	"bytes"
	"encoding/binary"
	"testing"

	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// checkedPage returns a page 1 that ends in the checksum that SQLite's cksumvfs extension writes. The checksum
// follows SQLite's documentation and does not use the code under test.
func checkedPage() []byte {
	page := make([]byte, 4096)
	copy(page, "SQLite format 3\x00\x10\x00\x02\x02\x08\x40\x20\x20")
	for i := 100; i < 4088; i++ {
		page[i] = byte(i * 7)
	}
	sumPage(page)
	return page
}

func sumPage(page []byte) {
	var a, b uint32
	for i := 0; i < 4088; i += 8 {
		a += binary.LittleEndian.Uint32(page[i:]) + b
		b += binary.LittleEndian.Uint32(page[i+4:]) + a
	}
	binary.LittleEndian.PutUint32(page[4088:], a)
	binary.LittleEndian.PutUint32(page[4092:], b)
}

// Fencing a database sets a read-only mark in the header on page 1. SetMark keeps that page valid for SQLite's
// cksumvfs extension, which stores a checksum at the end of each page. The mark does not affect the page
// checksum that nodes compare.
func TestMarkKeepsChecksumOfPage(t *testing.T) {
	t.Parallel()
	page := checkedPage()
	marked := bytes.Clone(page)
	sqlitefile.SetMark(marked, sqlitefile.MarkFenced)
	want := bytes.Clone(marked)
	sumPage(want)
	if !bytes.Equal(marked, want) || bytes.Equal(marked[4088:], page[4088:]) {
		t.Errorf("marked, page 1 ends in % x, want % x", marked[4088:], want[4088:])
	}
	if pagesum.Page(1, marked) != pagesum.Page(1, page) {
		t.Error("the mark changes what is compared between nodes")
	}
	sqlitefile.Normalise(marked)
	if !bytes.Equal(marked, page) {
		t.Error("without its mark page 1 is another one than before")
	}
	// sqlitefile.SetMark updates a page's trailing checksum only if that checksum is valid. Corrupt the
	// checksum here. The trailing bytes then look like unrelated data, which SetMark must not change.
	page[4090]++
	marked = bytes.Clone(page)
	sqlitefile.SetMark(marked, sqlitefile.MarkFenced)
	if !bytes.Equal(marked[4088:], page[4088:]) {
		t.Error("reserved bytes that are no checksum were changed")
	}
}
