package dbfile

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/ondisk"
	"github.com/lsnode/lsnode/walstream/capture"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
)

var (
	errWALNotOnDisk  = errors.New("an earlier write to the disk has failed, so the disk lacks part of the WAL")
	errMainNotOnDisk = errors.New("an earlier write to the disk has failed, so the disk lacks part of the database file; " +
		"do not reboot, but stop the application and lsnode, and replace the file with a copy made by dd")
	errWALInUse = errors.New("lsnode repairs it once the application's long transactions have ended")
)

const (
	// repairWait limits each wait of a WAL's repair for the application's transactions.
	repairWait = 250 * time.Millisecond
	// maxRecheckDelay limits the time for which a failed check's result is reused.
	maxRecheckDelay = 30 * time.Second
)

// DiskCheck keeps a successful fsync from hiding an earlier one that failed, even in another process; see package ondisk.
//
// A marker file exists while the database is open. It remains after a kill or a failed fsync, and the files must then
// pass a comparison with the disk before a sync succeeds. The marker needs no fsync, because a reboot empties the cache.
//
// Only Pending is safe for concurrent use.
type DiskCheck struct {
	marker  string
	pending atomic.Bool

	failures    int   // the open file's count of failed fsyncs at the last check
	err         error // the result of the last check, which holds until retryAt
	triedRepair bool
	retryAt     time.Time
	retry       backoff.Backoff
}

// Pending reports whether the open files have yet to pass the comparison, which [Database.SyncFiles] performs.
func (k *DiskCheck) Pending() bool { return k.pending.Load() }

// opened creates the marker, and requires a check if it was there already or cannot be created.
func (k *DiskCheck) opened() {
	k.failures, k.err, k.retry = 0, nil, backoff.Backoff{Min: time.Second, Max: maxRecheckDelay}
	k.pending.Store(createEmpty(k.marker) != nil)
}

// closing removes the marker unless a doubt remains. It reports whether a write is known to have failed.
func (k *DiskCheck) closing(file *sqlitedb.DB) (failed bool) {
	failed = k.err != nil || file.SyncFailures() != k.failures || ondisk.WriteFailed(file.Wal()) || ondisk.WriteFailed(file.Main())
	if pending := k.pending.Swap(false); !pending && !failed {
		_ = os.Remove(k.marker) // a leftover marker only causes a check
	}
	return failed
}

// verify returns an error if the fsync that has just succeeded leaves data only in memory. On a primary, c is the running
// capture, and verify tries to repair the WAL.
func (k *DiskCheck) verify(ctx context.Context, in *inspector, c *capture.Capture, logger *slog.Logger) error {
	failures := in.file.SyncFailures()
	if !k.Pending() && failures == k.failures {
		return nil
	}
	if k.err != nil && time.Now().Before(k.retryAt) && (k.triedRepair || c == nil) {
		return k.err
	}
	err := in.compareWithDisk()
	if err != nil && k.err == nil {
		logger.Warn("a database's files are not durable", "database", in.name, "error", err)
	}
	if errors.Is(err, errWALNotOnDisk) && c != nil {
		if err = discardWAL(ctx, in, c); err != nil {
			err = fmt.Errorf("%w; %w", errWALNotOnDisk, err)
		} else if err = in.compareWithDisk(); err == nil {
			logger.Info("checkpointed and truncated the WAL, so the database is durable again", "database", in.name)
		}
	}
	k.failures, k.err, k.triedRepair, k.retryAt = failures, err, c != nil, time.Now().Add(k.retry.Next())
	k.pending.Store(err != nil)
	return err
}

// compareWithDisk returns an error if the disk lacks part of the files. It reads the WAL, but not the main file: a
// checkpoint that has failed is repeated, which repairs every block that was not new.
func (in *inspector) compareWithDisk() error {
	if err := in.checkMainOnDisk(); err != nil {
		return err
	}
	// The unused end of the WAL counts too, because later commits reuse its blocks.
	lost, err := ondisk.Differs(in.file.Wal(), 0)
	// If Linux has evicted the unwritten pages, the cache agrees with the disk, and only the wal-index knows the frames.
	if h, ok := in.file.Index().Header(); ok && !lost && !in.framesIntact(h, 0, h.MaxFrame) {
		now, ok := in.file.Index().Header()
		lost = ok && now.Salt == h.Salt
	}
	if lost {
		return errWALNotOnDisk
	}
	return err
}

func (in *inspector) checkMainOnDisk() error {
	lost, err := ondisk.Unwritten(in.file.Main())
	if lost {
		return errMainNotOnDisk
	}
	return err
}

// discardWAL checkpoints the WAL from the page cache and truncates it, which frees its blocks. It does so as an
// application would, so capture keeps running and misses no commit.
func discardWAL(ctx context.Context, in *inspector, c *capture.Capture) (err error) {
	if err := checkCopyable(ctx, in, c); err != nil {
		return err
	}
	if err := in.log.Sync(ctx); err != nil {
		return err
	}
	conn, err := in.file.Conn(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, conn.Close()) }()
	// The passive checkpoint does most of the copying without blocking writers.
	if err := conn.Exec(fmt.Sprintf("PRAGMA busy_timeout=%d; PRAGMA wal_checkpoint(PASSIVE)", repairWait.Milliseconds())); err != nil {
		return err
	}
	if err := in.file.Sync(ctx); err != nil { // An application may have checkpointed without an fsync.
		return err
	}
	result, err := conn.Row("PRAGMA wal_checkpoint(TRUNCATE)")
	if err != nil {
		return err
	}
	if busy := result[0] != int64(0); busy {
		return errWALInUse
	}
	return in.file.Sync(ctx)
}

// checkCopyable captures all commits, and returns an error unless a checkpoint would copy the logged pages and has room.
func checkCopyable(ctx context.Context, in *inspector, c *capture.Capture) (err error) {
	waiting, cancel := context.WithTimeout(ctx, repairWait)
	defer cancel()
	lock, err := c.Drain(waiting)
	if err != nil {
		if waiting.Err() != nil {
			return errWALInUse
		}
		return err
	}
	defer func() { err = errors.Join(err, lock.Release()) }()
	if h, _ := in.file.Index().Header(); in.file.Index().Backfill() != h.MaxFrame && !in.walLogged(ctx) {
		return errors.New("its pages are damaged, so restore the database from a backup")
	}
	return checkRoomToGrow(in.file, in.table.PageCount())
}

// createEmpty creates a file that needs no free block. It fails if the file exists.
func createEmpty(path string) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	return f.Close()
}
