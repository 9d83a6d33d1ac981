package txlog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/internal/sys/notify"
	"github.com/lsnode/lsnode/walstream/txlog/internal/format"
)

// syncBatch is one fsync shared by any number of waiting callers.
type syncBatch struct {
	done chan struct{} // closed when the fsync has finished
	err  error         // set before done is closed
}

// Sync makes everything that was appended before the call durable. Concurrent callers share fsyncs. If ctx
// is done first, Sync returns its error and the data may or may not be durable. A failed fsync puts the log
// into the failed state; see [ErrFailed].
func (l *Log) Sync(ctx context.Context) error {
	l.mu.Lock()
	if l.mu.failed != nil {
		defer l.mu.Unlock()
		return l.mu.failed
	}
	if l.syncedLocked() {
		l.mu.Unlock()
		return nil
	}
	if l.mu.round == nil {
		l.mu.round = &syncBatch{done: make(chan struct{})}
	}
	r := l.mu.round
	l.mu.Unlock()
	notify.Signal(l.wakeSyncer)
	select {
	case <-r.done:
		return r.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// syncedLocked reports whether everything appended is durable.
func (l *Log) syncedLocked() bool {
	tail := l.tailLocked()
	return format.Location{Seg: tail.no, Off: tail.end} == l.mu.durable
}

// syncLoop runs fsyncs for the callers of Sync. It also syncs each segment that has become full and appends its
// index (footer). Open starts the loop; Close stops it and waits for it to exit.
func (l *Log) syncLoop(ctx context.Context) {
	defer close(l.done)
	for {
		select {
		case <-l.wakeSyncer:
			l.syncRound()
		case <-ctx.Done():
			l.mu.Lock()
			r := l.mu.round
			l.mu.round = nil
			l.mu.Unlock()
			if r != nil {
				r.err = ErrClosed
				close(r.done)
			}
			return
		}
	}
}

// syncRound syncs any segments that have become full and appends their indexes (footers). If callers of Sync
// are waiting, it also syncs the newest segment and wakes those callers. Callers that arrive meanwhile wait for
// the next call of syncRound.
func (l *Log) syncRound() {
	l.files.Lock()
	defer l.files.Unlock()

	l.mu.Lock()
	r, segs, err := l.mu.round, l.mu.segs, l.mu.failed
	l.mu.round = nil
	tail := l.tailLocked()
	end := format.Location{Seg: tail.no, Off: tail.end}
	// A caller that arrived during the previous fsync may need nothing more, and even an empty fsync flushes the device.
	needed := r != nil && !l.syncedLocked()
	if r != nil {
		for name := range l.mu.dirty {
			if st := l.mu.index.Get(name); st != nil {
				st.BeginSync()
			}
		}
	}
	l.mu.Unlock()

	if err == nil {
		// Sync the files even if the backlog does not fit on the disk, so that Trim can make room for it.
		unwritten := tail.backlog.flush(end.Off)
		err = cmp.Or(l.syncFiles(segs, needed), unwritten)
	}
	if r == nil {
		return
	}
	if err == nil {
		l.mu.Lock()
		l.prealloc.synced(l.mu.durable, end)
		l.mu.durable = end
		l.markDurableLocked()
		l.mu.Unlock()
	}
	r.err = err
	close(r.done)
}

// markDurableLocked is called after a successful fsync. It advances the durable position of each database that
// the fsync covered. It also notifies every [Tail], a reader of the log, by queuing the names of the databases
// that have new log entries.
func (l *Log) markDurableLocked() {
	l.mu.index.Moves++
	for name := range l.mu.dirty {
		st := l.mu.index.Get(name)
		if st == nil {
			delete(l.mu.dirty, name)
			continue
		}
		all := st.EndSync()
		for t := range l.mu.tails {
			t.advanced[name] = struct{}{}
		}
		if all {
			delete(l.mu.dirty, name)
		}
	}
}

// syncFiles syncs each full segment and writes its footer, oldest first. If tail is set, it also syncs the
// newest segment. The caller holds l.files.
//
// When crash recovery finds a footer, it assumes that no earlier segment file was lost. syncFiles therefore
// syncs the directory before it writes a footer, which makes the files' directory entries durable.
func (l *Log) syncFiles(segs []*segment, tail bool) error {
	last := segs[len(segs)-1]
	if !last.nameDurable {
		if err := l.fs.SyncDir(); err != nil {
			return l.fail(err)
		}
		last.nameDurable = true
	}
	for _, s := range segs[:len(segs)-1] {
		if s.sealed {
			continue
		}
		if err := l.seal(s); err != nil {
			return err
		}
	}
	if !tail {
		return nil
	}
	start := time.Now()
	if err := last.file.Sync(); err != nil {
		return l.fail(fmt.Errorf("sync segment %s: %w", segmentName(last.no), err))
	}
	l.synced(time.Since(start))
	return nil
}

// seal syncs the records of a full segment and then appends the segment's index (footer). If the footer cannot
// be written, for example on a full disk, seal removes the partial footer and logs a warning. The next Open
// rebuilds the footer by scanning the segment. The caller holds l.files.
func (l *Log) seal(s *segment) error {
	name := segmentName(s.no)
	if err := s.file.Sync(); err != nil {
		return l.fail(fmt.Errorf("sync segment %s: %w", name, err))
	}
	l.mu.Lock()
	footer, end := s.footer, s.end
	l.mu.Unlock()
	s.sealed = true
	err := s.file.Truncate(end) // remove preallocated zeros or a torn footer
	if err == nil {
		_, err = s.file.WriteAt(footer, end)
	}
	if err != nil {
		l.logger.Warn("no index written for a log segment", "segment", name, "error", err)
		if cut := s.file.Truncate(end); cut != nil {
			return l.fail(errors.Join(err, cut))
		}
	}
	if err := s.file.Sync(); err != nil {
		return l.fail(fmt.Errorf("sync segment %s: %w", name, err))
	}
	l.mu.Lock()
	s.footer, s.footerSize = nil, int64(len(footer))
	l.mu.Unlock()
	return nil
}
