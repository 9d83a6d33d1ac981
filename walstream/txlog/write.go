package txlog

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lsnode/lsnode/internal/sys/notify"
	"github.com/lsnode/lsnode/internal/sys/space"
	"github.com/lsnode/lsnode/walstream/txlog/internal/format"
)

// put appends one entry (frame) to the log, starting a new segment if the current one is full. After an fsync,
// the next put also writes a marker that tells crash recovery how far the log is durable.
//
// On success it calls publish with the frame's start and end while holding l.mu. On error the frame is not
// visible. The caller holds l.write.
func (l *Log) put(frame []byte, publish func(at, end format.Location)) error {
	l.puttingSince.Store(new(time.Now()))
	defer l.puttingSince.Store(nil)
	l.mu.Lock()
	err, tail, durable := l.mu.failed, l.tailLocked(), l.mu.durable
	l.mu.Unlock()
	if err != nil {
		return err
	}
	behind := l.writeBehind()
	if !behind || !tail.backlog.accepting() {
		if err = tail.backlog.flush(tail.end); err == nil && l.segmentFull(tail.end-tail.begin, int64(len(frame))) {
			tail, err = l.rotate(tail)
		}
		if err != nil {
			return err
		}
	}
	begin := tail.end // reading tail.end without l.mu is safe, because it changes only under l.write
	b := frame
	if durable != l.write.mark {
		b = append(format.AppendMark(l.write.buf[:0], durable), frame...)
		l.write.buf = b
	}
	if behind {
		err = tail.backlog.add(b, begin, func(b []byte, off int64) error { return l.extend(tail, b, off) })
	} else {
		err = l.extend(tail, b, begin)
	}
	if err != nil {
		return err
	}
	l.write.mark = durable
	l.write.count++
	l.mu.Lock()
	defer l.mu.Unlock()
	tail.end = begin + int64(len(b))
	publish(format.Location{Seg: tail.no, Off: tail.end - int64(len(frame))}, format.Location{Seg: tail.no, Off: tail.end})
	return nil
}

// extend writes b at the end of a segment, and preallocates space after it.
func (l *Log) extend(s *segment, b []byte, end int64) error {
	if err := l.writeAt(s, b, end); err != nil {
		return err
	}
	if err := l.prealloc.extend(s, end+int64(len(b))); err != nil {
		return l.fail(fmt.Errorf("write segment %s: %w", segmentName(s.no), err))
	}
	return nil
}

// writeAt writes b at the end of a segment. On error it truncates the partial write, so that a full disk leaves
// no incomplete entry.
func (l *Log) writeAt(s *segment, b []byte, end int64) error {
	_, err := s.file.WriteAt(b, end)
	if err == nil {
		return nil
	}
	err = fmt.Errorf("write segment %s: %w", segmentName(s.no), err)
	s.preallocEnd = end
	if cut := s.file.Truncate(end); cut != nil {
		return l.fail(errors.Join(err, cut))
	}
	return err
}

// writeMark appends a mark frame, which records how far the log is durable. It does nothing if the last mark
// frame is up to date. The caller holds l.write.
//
// The mark speeds up the next Open. Open rewrites and syncs all data that is not known to be durable, in case
// an earlier writeback failed.
func (l *Log) writeMark() error {
	l.mu.Lock()
	err, tail, durable := l.mu.failed, l.tailLocked(), l.mu.durable
	l.mu.Unlock()
	if err == nil {
		err = tail.backlog.flush(tail.end)
	}
	if err != nil || durable == l.write.mark {
		return err
	}
	b := format.AppendMark(nil, durable)
	if err := l.writeAt(tail, b, tail.end); err != nil {
		return err
	}
	l.write.mark = durable
	l.mu.Lock()
	defer l.mu.Unlock()
	tail.end += int64(len(b))
	return nil
}

// rotate starts a new segment, and wakes syncLoop to sync the old segment and append its index (footer). The
// caller holds l.write.
func (l *Log) rotate(old *segment) (*segment, error) {
	old.backlog.release()
	l.mu.Lock()
	roster := l.rosterLocked()
	l.mu.Unlock()
	s, err := l.createSegment(format.Head{No: old.no + 1, Rosters: roster.count, PrevEnd: old.end}, roster.frames)
	if err != nil {
		return nil, err
	}
	l.mu.Lock()
	old.footer = format.AppendFooter(nil, old.end, l.mu.index.Entries(old.no, old.touched, l.mu.streams))
	// Allocate a new slice, because other goroutines may still use the old one.
	l.mu.segs = append(slices.Clip(l.mu.segs), s)
	l.mu.Unlock()
	notify.Signal(l.wakeSyncer)
	return s, nil
}

// roster is an encoded list of every database's position, written at the start of each segment. It keeps those
// positions known after older segments are deleted.
type roster struct {
	count  uint32
	frames []byte
}

func (l *Log) rosterLocked() roster {
	var r roster
	for _, name := range l.mu.index.Names() {
		if last := l.mu.index.Get(name).Last; last.Kind != 0 {
			r.frames = format.AppendRoster(r.frames, &last)
			r.count++
		}
	}
	return r
}

// createSegment creates a segment file, and removes it again if writing fails. Its content and name are
// durable after the next sync.
func (l *Log) createSegment(head format.Head, roster []byte) (*segment, error) {
	name := segmentName(head.No)
	f, err := l.fs.Create(name)
	if err != nil {
		return nil, fmt.Errorf("create segment: %w", err)
	}
	b := append(format.AppendHead(nil, head), roster...)
	if _, err := f.WriteAt(b, 0); err != nil {
		err = fmt.Errorf("create segment %s: %w", name, errors.Join(err, f.Close()))
		if gone := l.fs.Remove(name); gone != nil {
			return nil, l.fail(errors.Join(err, gone))
		}
		return nil, err
	}
	return newSegment(head, f, int64(len(b))), nil
}

// removeFile removes a segment file and syncs the directory, so that a crash cannot reorder removals and
// leave a gap.
func (l *Log) removeFile(no uint64) error {
	if err := l.fs.Remove(segmentName(no)); err != nil {
		return err
	}
	return l.fs.SyncDir()
}

// rollback truncates the log at the given location. Everything after it must belong to one incomplete
// transaction, which readers never see. Segments are removed newest first, so that a crash leaves a shorter
// log without gaps. The caller holds l.write.
func (l *Log) rollback(to format.Location) error {
	l.files.Lock()
	defer l.files.Unlock()
	l.mu.Lock()
	segs := l.mu.segs
	l.mu.Unlock()
	i := len(segs) - 1
	if err := segs[i].backlog.flush(segs[i].end); err != nil {
		return err // the records stay, and readers skip them
	}
	for ; segs[i].no > to.Seg; i-- {
		if err := l.removeFile(segs[i].no); err != nil {
			return l.fail(fmt.Errorf("roll back: %w", err))
		}
	}
	// Sync right after truncating, so that a crash cannot mix the removed bytes with later appends.
	tail := segs[i]
	if err := errors.Join(tail.file.Truncate(to.Off), tail.file.Sync()); err != nil {
		return l.fail(fmt.Errorf("roll back: %w", err))
	}
	l.mu.Lock()
	l.mu.segs = slices.Clip(segs[:i+1])
	tail.end, tail.preallocEnd, tail.footer, tail.footerSize = to.Off, to.Off, nil, 0
	if edge := (format.Location{Seg: to.Seg, Off: to.Off}); edge.Before(l.mu.durable) {
		l.mu.durable = edge
	}
	l.mu.Unlock()
	tail.sealed = false
	var err error
	for _, s := range segs[i+1:] {
		err = errors.Join(err, s.release())
	}
	return err
}

// segmentFull reports whether to start a new segment before adding bytes to one of the given size. It measures the
// free space only once per space.MinSegment bytes.
func (l *Log) segmentFull(size, adding int64) bool {
	return size >= l.segmentSize ||
		size%space.MinSegment+adding >= space.MinSegment && size >= space.Segment(l.dir, l.segmentSize)
}
