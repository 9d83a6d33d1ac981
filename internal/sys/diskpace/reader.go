package diskpace

import (
	"context"
	"os"
	"time"

	"github.com/lsnode/lsnode/internal/sys/backoff"
)

// maxRest limits the rest after one request of a [Reader], as maxDelay does for [Load].
const maxRest = maxDelay / (Window / piece)

// Reader paces small reads in an order that it cannot predict, such as SQLite's walk of a b-tree. That walk goes backward,
// so the kernel does not read ahead, and each page would cost one of the disk's operations. A Reader therefore loads the
// whole piece around a page. It is not safe for concurrent use.
type Reader struct {
	disk     *disk // nil if the disk cannot be measured
	size     int64
	transfer func(at, n int64)

	loaded []bool // by piece, whether it has ever been loaded
	last   int64  // the piece of the previous read
	whole  bool   // that read has loaded its whole piece
	// rest is owed for the previous request. It precedes the next one, because a piece could be evicted during a rest that
	// followed it. The kernel would then read ahead by megabytes.
	rest time.Duration
}

// NewReader returns a Reader for f, which the caller keeps open.
func NewReader(f *os.File) *Reader {
	d, size := diskOf(f)
	return newReader(d, size, func(at, n int64) { load(f, at, n) })
}

func newReader(d *disk, size int64, transfer func(at, n int64)) *Reader {
	return &Reader{disk: d, size: size, transfer: transfer, loaded: make([]bool, (size+piece-1)/piece)}
}

// Preload brings the whole file into the page cache, if it is likely to fit there.
func (r *Reader) Preload(ctx context.Context) {
	if r.size > memoryLimit()/2 {
		return
	}
	for at := int64(0); at < r.size && ctx.Err() == nil; at += piece {
		r.Before(ctx, at, 1)
	}
}

// Before prepares a read of n bytes at an offset, and rests if the disk is slow.
func (r *Reader) Before(ctx context.Context, offset int64, n int) {
	i := offset / piece
	if r.disk == nil || offset >= r.size || i == r.last && r.whole {
		return
	}
	// If the file does not fit in memory, scattered reads would load the same pieces again and again.
	nearby := max(i-r.last, r.last-i) <= 1
	r.last, r.whole = i, nearby || !r.loaded[i]
	at, length := offset, int64(n)
	if r.whole {
		at, length, r.loaded[i] = i*piece, piece, true
	}
	jobs := r.disk.jobs.Add(1)
	defer r.disk.jobs.Add(-1)
	if r.rest > 0 {
		backoff.Sleep(ctx, r.rest)
		r.rest = 0
	}
	start := time.Now()
	r.transfer(at, min(length, r.size-at))
	if took := time.Since(start); took > slowPiece {
		r.rest = min(took*time.Duration(share*jobs-1), maxRest)
	}
}
