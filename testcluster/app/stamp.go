package app

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sys/unix"
)

const stampSchema = `CREATE TABLE IF NOT EXISTS stamp(seq INTEGER PRIMARY KEY, payload BLOB)`

// runStamp commits numbered rows to the table "stamp" at the configured rate, continuing after the highest
// existing number. It reports the [Clock] time at which each commit returned in [Report.Values], and the number
// of the last row in [Report.Seq].
func runStamp(ctx context.Context, r *run) (err error) {
	c, err := Open(r.db, Settings{Busy: 5 * time.Second, Synchronous: r.sync, AutoCheckpoint: r.autockpt})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	var base int64
	if err := errors.Join(c.Exec(stampSchema), c.Row("SELECT coalesce(max(seq), 0) FROM stamp", &base)); err != nil {
		return fmt.Errorf("prepare stamps: %w", err)
	}
	insert, err := c.Prepare("INSERT INTO stamp VALUES(?, randomblob(?))")
	if err != nil {
		return fmt.Errorf("prepare stamps: %w", err)
	}
	if err := enablePreciseSleep(); err != nil {
		return err
	}
	var at []int64
	start := Clock()
	for n := int64(1); r.shouldContinue(ctx, start, n); n++ {
		if r.rate > 0 {
			sleepUntil(start + int64(float64(n)/r.rate*1e9))
		}
		if _, err := insert.Exec(base+n, r.payload); err != nil {
			return fmt.Errorf("commit %d: %w", n, err)
		}
		at = append(at, Clock())
		r.report.Count++
		r.report.Seq = base + n
		if n%64 == 0 {
			if err := r.maybeReport(); err != nil {
				return err
			}
		}
	}
	r.report.Values = at
	return nil
}

// runWatch records when new rows appear in the table "stamp". It queries the table when inotify reports a
// write to the WAL, or after a timeout. Constant polling would compete with replication for the CPU on a
// small machine.
//
// [Report.Values] holds the [Clock] time at which each row was first seen, except for rows that the first
// query found. The last value belongs to row number [Report.Seq].
func runWatch(ctx context.Context, r *run) (err error) {
	c, err := Open(r.db, Settings{Busy: time.Second})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	query, err := c.Prepare("SELECT coalesce(max(seq), 0) FROM stamp")
	if err != nil {
		return fmt.Errorf("prepare watch: %w", err)
	}
	if err := enablePreciseSleep(); err != nil {
		return err
	}
	wal, err := watchFile(r.db + "-wal")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, unix.Close(wal)) }()
	var seen []int64
	changed := Clock()
	for ctx.Err() == nil {
		var seq int64
		if err := query.QueryRow().Scan(&seq); err != nil {
			return fmt.Errorf("watch: %w", err)
		}
		now := Clock()
		for n := r.report.Seq; r.report.Count > 0 && n < seq; n++ {
			seen = append(seen, now)
		}
		r.report.Count++
		r.report.Seq = seq
		if err := r.maybeReport(); err != nil {
			return err
		}
		// inotify reports a write to the WAL before the commit becomes visible to readers. So after waitFile
		// returns, keep polling for the --linger duration before blocking again.
		if now-changed < int64(r.linger) {
			sleepUntil(now + int64(r.pause))
			continue
		}
		if err := waitFile(wal, r.linger); err != nil {
			return err
		}
		changed = Clock()
	}
	r.report.Values = seen
	return nil
}

// watchFile returns an inotify descriptor that reports writes to path.
func watchFile(path string) (int, error) {
	fd, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
	if err != nil {
		return 0, fmt.Errorf("watch %s: %w", path, err)
	}
	if _, err := unix.InotifyAddWatch(fd, path, unix.IN_MODIFY); err != nil {
		return 0, errors.Join(fmt.Errorf("watch %s: %w", path, err), unix.Close(fd))
	}
	return fd, nil
}

// waitFile blocks until the inotify descriptor fd has a pending event or the timeout expires, and then discards
// all pending events. The caller must check whether the watched file changed.
func waitFile(fd int, timeout time.Duration) error {
	_, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, int(max(timeout.Milliseconds(), 1)))
	if err != nil && !errors.Is(err, unix.EINTR) {
		return fmt.Errorf("wait for a write: %w", err)
	}
	var events [4096]byte
	for {
		if n, err := unix.Read(fd, events[:]); n <= 0 || err != nil {
			return nil // all events are drained
		}
	}
}

// sleepUntil blocks the thread in nanosleep until the given [Clock] time. It avoids the runtime's timers, which
// can be a millisecond late.
func sleepUntil(at int64) {
	if d := at - Clock(); d > 0 {
		t := unix.NsecToTimespec(d)
		unix.Nanosleep(&t, nil) // a signal may end the sleep early
	}
}
