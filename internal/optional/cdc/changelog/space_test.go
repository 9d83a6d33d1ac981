package changelog

import (
	"errors"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/sys/space"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

func TestChangeLogDoesNotFillASmallDisk(t *testing.T) {
	const size = 8 << 20
	l := &store{dir: testenv.Tmpfs(t, t.TempDir(), size)}
	defer l.close()
	at := walstream.Position{Epoch: 1, TXID: 1, Checksum: walstream.ChecksumFlag}
	err := l.rotate(at, "")
	for err == nil && at.TXID < 100 {
		at.TXID++
		err = errors.Join(l.addHead(entryHead, head{}), l.add(entryPart, make([]byte, 200000)), l.commit(at), l.expire(1<<30, time.Hour))
	}
	if free, _ := space.Free(l.dir); err != nil || free < size/3 || free > size*3/4 {
		t.Errorf("%d bytes are free: %v", free, err)
	}
}
