package longread

import (
	"bytes"
	"encoding/binary"
	"os"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pagesum"
)

func TestOverwrittenPagesSpillToHalfOfTheFreeSpace(t *testing.T) {
	const size, inMemory = 65536, overwrittenInMemory / 65536
	sums := pagesum.New(size)
	o := &overwritten{sums: sums, pageSize: size, dir: testenv.Tmpfs(t, t.TempDir(), 16<<20), slots: map[uint32]uint32{}}
	defer o.close(os.ErrClosed)
	image := func(no uint32, dst []byte) error { clear(dst); binary.BigEndian.PutUint32(dst, no); return nil }
	save := func(first, last uint32) {
		for no := first; no <= last; no++ {
			sums.Set(no, walstream.ChecksumFlag)
			o.save(no, image)
			o.save(no, func(uint32, []byte) error { return errOverwritten }) // only the first image counts
		}
	}
	save(2, inMemory+50)
	got, want := make([]byte, size), make([]byte, size)
	for no := uint32(1); no <= inMemory+50; no++ {
		if no > 1 {
			_ = image(no, want)
		}
		if err := o.restore(no, got); err != nil || !bytes.Equal(got, want) {
			t.Fatalf("page %d is wrong (error: %v)", no, err)
		}
	}
	save(inMemory+51, inMemory+(9<<20)/size)
	if err := o.restore(1, got); err == nil || !strings.Contains(err.Error(), "free some space") {
		t.Errorf("with over half of the disk used: %v", err)
	}
}
