package app

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"

	"golang.org/x/sys/unix"
)

// wirePage is the number of bytes sent per change in the baseline benchmark, which measures how fast a change
// can travel between two files without lsnode.
//
// The benchmark chains four processes: "mark" writes the source file, "carry" sends the change over TCP, "land"
// writes the target file, and "spot" reads it.

const wirePage = 4096

// runMark repeatedly overwrites the first page of the --db file, at the configured rate. Each write stores the
// next sequence number in the page. [Report.Values] holds the [Clock] time of each write.
func runMark(ctx context.Context, r *run) error {
	f, err := os.OpenFile(r.db, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := enablePreciseSleep(); err != nil {
		return err
	}
	page := make([]byte, wirePage)
	start := Clock()
	for n := int64(1); r.shouldContinue(ctx, start, n); n++ {
		sleepUntil(start + int64(float64(n)/r.rate*1e9))
		binary.LittleEndian.PutUint64(page, uint64(n))
		if _, err := f.WriteAt(page, 0); err != nil {
			return err
		}
		r.report.Values = append(r.report.Values, Clock())
		r.report.Count, r.report.Seq = n, n
	}
	return nil
}

// runSpot measures when writes to the --db file become visible. Another process writes the numbers 1, 2, 3, ...
// to the start of the file, and runSpot records the arrival time of each in [Report.Values]. If it misses a
// number, that number gets the time of the next one seen.
func runSpot(ctx context.Context, r *run) error {
	return r.eachMark(ctx, func(page []byte) error {
		now, seq := Clock(), int64(binary.LittleEndian.Uint64(page))
		for ; r.report.Seq < seq; r.report.Seq++ {
			r.report.Values = append(r.report.Values, now)
		}
		return nil
	})
}

// runCarry is the sender in a baseline benchmark, which measures how fast a change can travel between two files
// without lsnode. Another process simulates commits by overwriting a page in the --db file. runCarry sends each
// version that it sees over TCP.
func runCarry(ctx context.Context, r *run) (err error) {
	conn, err := net.Dial("tcp", r.url)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, conn.Close()) }()
	return r.eachMark(ctx, func(page []byte) error {
		_, err := conn.Write(page)
		return err
	})
}

// runLand is the receiver in a benchmark of replication without lsnode. It overwrites the first page of the
// --db file with each page that arrives over TCP.
func runLand(ctx context.Context, r *run) error {
	f, err := os.OpenFile(r.db, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	l, err := net.Listen("tcp", r.listen)
	if err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { l.Close() })()
	if err := r.ready(); err != nil {
		return err
	}
	conn, err := l.Accept()
	if err != nil {
		return err
	}
	defer conn.Close()
	page := make([]byte, wirePage)
	for {
		if _, err := io.ReadFull(conn, page); err != nil {
			return nil // the sender has exited
		}
		if _, err := f.WriteAt(page, 0); err != nil {
			return err
		}
	}
}

// ready signals to the parent process that setup is complete, by printing a report with Count set to 1.
func (r *run) ready() error {
	r.report.Count = 1
	return r.out.Encode(r.report)
}

// eachMark watches the --db file until ctx is done. The file's first page starts with a sequence number that
// another process increments. Whenever eachMark sees a new number, it passes the page to the callback.
func (r *run) eachMark(ctx context.Context, do func(page []byte) error) error {
	f, err := os.Open(r.db)
	if err != nil {
		return err
	}
	defer f.Close()
	watch, err := watchFile(r.db)
	if err != nil {
		return err
	}
	defer unix.Close(watch)
	if err := r.ready(); err != nil {
		return err
	}
	page, last := make([]byte, wirePage), uint64(0)
	for ctx.Err() == nil {
		if err := waitFile(watch, r.reportInterval); err != nil {
			return err
		}
		if _, err := f.ReadAt(page, 0); err != nil {
			return fmt.Errorf("read mark: %w", err)
		}
		if n := binary.LittleEndian.Uint64(page); n != last {
			last = n
			if err := do(page); err != nil {
				return err
			}
		}
		if err := r.maybeReport(); err != nil {
			return err
		}
	}
	return nil
}
