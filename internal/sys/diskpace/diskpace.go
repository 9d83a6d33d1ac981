// Package diskpace keeps background work from saturating a slow disk.
//
// Sleeping between reads is not enough: the kernel reads ahead by megabytes, and each fsync of an application queues
// behind those requests. [Load] therefore brings a range into the page cache in small pieces, and rests after each one.
// The actual read then finds its data cached, so it holds its locks only briefly.
//
// Everything here is a hint. Errors are left to the actual read or write.
//
// # Reads that a node does not pace
//
// The structure check, which uses a [Reader], is paced on every node. Otherwise, a follower always reads at full speed.
// So does a primary during an election, a switchover or a stop, and while --exec or --proxy waits for the databases. A
// database's first scan, its first snapshot, a copy to another host and the verification of its checksums also run at
// full speed if:
//
//   - no application has committed for 15 s,
//   - a sync has waited for 2 s, or has failed because of the scan,
//   - an application's checkpoint blocks writers, or
//   - the -wal exceeds 48 MiB, or its disk has less than 192 MiB free.
//
// A later scan, as after a reboot, always runs at full speed, because backups and followers wait for it. "lsnode
// snapshot" runs at full speed if no application has committed for 15 s.
package diskpace

import (
	"context"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/vtime"
)

const (
	// Window is the size of the range that [Load] covers.
	Window = 4 << 20
	// piece is the size of one request. A cheap disk transfers it in about the time of one small operation.
	piece = 128 << 10
	// A piece that takes less than cachedPiece has not come from the disk. A disk is slow if the others take more than
	// slowPiece on average, which is about 30 MB/s.
	cachedPiece, slowPiece = 50 * time.Microsecond, 4 * time.Millisecond
	// All paced work together gets 1/share of a slow disk's time, as far as maxDelay allows.
	share = 3
	// maxDelay limits one call, so that work completes on a disk that is always busy, and its receiver does not time out.
	maxDelay = 4 * time.Second
	// verdictLife is how long a disk counts as fast or slow before it is measured again.
	verdictLife = 2 * time.Second
)

// disk is the state that all work on one device shares.
type disk struct {
	jobs                 atomic.Int64
	fastUntil, slowUntil atomic.Pointer[time.Time]
}

var disks sync.Map // of *disk, by device number

// diskOf returns the disk and the size of a file. The disk is nil if it cannot be measured.
func diskOf(f *os.File) (*disk, int64) {
	device, size, ok := stat(f)
	if !ok || vtime.Active() {
		return nil, 0
	}
	d, _ := disks.LoadOrStore(device, new(disk))
	return d.(*disk), size
}

func holds(until *time.Time) bool { return until != nil && time.Now().Before(*until) }

// Load prepares a read of [Window] bytes at an offset of f. It returns early if the disk is fast, ctx is done or urgent
// returns true. The read then runs at full speed.
func Load(ctx context.Context, f *os.File, offset int64, urgent func() bool) {
	if d, size := diskOf(f); d != nil {
		d.pace(ctx, offset, min(offset+Window, size), urgent, func(at, n int64) { load(f, at, n) })
	}
}

// WriteBack passes n bytes that were just written to a temporary file on to its disk, if [Load] is pacing that disk.
// Paced work lasts long enough for the kernel to write the whole file in one burst.
func WriteBack(f *os.File, offset, n int64) {
	if d, _ := diskOf(f); d != nil && holds(d.slowUntil.Load()) {
		d.pace(context.Background(), offset, offset+n, nil, func(at, n int64) { store(f, at, n) })
	}
}

// pace calls transfer for the pieces of a range. urgent is nil for writes, which follow the verdict of the reads.
func (d *disk) pace(ctx context.Context, from, to int64, urgent func() bool, transfer func(at, n int64)) {
	reading := urgent != nil
	if holds(d.fastUntil.Load()) || reading && urgent() {
		return
	}
	d.jobs.Add(1)
	defer d.jobs.Add(-1)
	deadline := time.Now().Add(maxDelay)
	var waited, allowed time.Duration // for the pieces that needed the disk
	for at := from; at < to && ctx.Err() == nil && time.Now().Before(deadline); at += piece {
		start := time.Now()
		transfer(at, min(piece, to-at))
		took := time.Since(start)
		if took < cachedPiece {
			continue
		}
		waited, allowed = waited+took, allowed+slowPiece
		if waited <= allowed {
			continue
		}
		if reading {
			if urgent() {
				return
			}
			d.slowUntil.Store(new(time.Now().Add(verdictLife)))
		}
		// The pieces that miss the deadline are read in one burst, so rests take at most half of the time that is left.
		affordable := time.Until(deadline) / 2 / time.Duration((to-at)/piece+1)
		backoff.Sleep(ctx, min(took*time.Duration(share*d.jobs.Load()-1), affordable))
	}
	// A few quick pieces prove nothing, because a throttled disk allows short bursts.
	if reading && waited <= allowed && allowed >= Window/piece*slowPiece {
		d.fastUntil.Store(new(time.Now().Add(verdictLife)))
	}
}
