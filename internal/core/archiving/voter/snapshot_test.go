package voter

import (
	"io"
	"testing"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pagesum"
)

// The pages are uploaded as they are read, so only an error at their end keeps a bad snapshot out of the quorum.
func TestSnapshotPagesEndWithErrorUnlessIntact(t *testing.T) {
	page := make([]byte, 512)
	h := walstream.Header{PageSize: 512, PageCount: 2}
	h.Post.Checksum = pagesum.Page(1, page).XOR(pagesum.Page(2, page))
	for name, read := range map[string]func(uint32, []byte) error{
		"intact":     func(_ uint32, dst []byte) error { clear(dst); return nil },
		"corrupt":    func(no uint32, dst []byte) error { clear(dst); dst[200] = byte(no - 1); return nil },
		"unreadable": func(_ uint32, dst []byte) error { clear(dst); return io.ErrUnexpectedEOF },
	} {
		var last error
		for _, last = range pagesOf(h, read) {
		}
		if (last == nil) != (name == "intact") {
			t.Errorf("%s: %v", name, last)
		}
	}
}
