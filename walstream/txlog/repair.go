package txlog

import (
	"bytes"
	"errors"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/txlog/internal/format"
)

// handleDamage is called when reading the i-th segment fails with err at offset off. If the failure can be
// explained by a write that a crash interrupted, it truncates the log there. Otherwise it returns an error.
func (r *recovery) handleDamage(i int, off int64, err error) error {
	if !isDamage(err) || errors.Is(err, walstream.ErrVersion) || errors.Is(err, errChain) {
		return err
	}
	return r.truncate(i, off, err)
}

// truncate ends the log at offset off of the i-th segment, removing that segment too if off is 0. It
// returns an error instead if the log is known to have been durable beyond that point.
func (r *recovery) truncate(i int, off int64, cause error) error {
	at := format.Location{Seg: r.files[i].no, Off: off}
	if off == 0 {
		return r.dropFrom(i, at, cause)
	}
	f := r.files[i]
	blank := false
	if i == len(r.files)-1 {
		var err error
		if blank, err = f.zeroFrom(off); err != nil {
			return err
		}
	}
	if !blank { // A tail of only zeros is unused preallocated space, and is truncated without checks or a warning.
		if err := r.dropFrom(i+1, at, cause); err != nil {
			return err
		}
	}
	return f.file.Truncate(off)
}

// zeroFrom reports whether the file contains only zeros from the given offset onward.
func (f *segmentFile) zeroFrom(from int64) (bool, error) {
	for buf := make([]byte, min(preallocSize, max(f.size-from, 0))); from < f.size; from += preallocSize {
		b := buf[:min(preallocSize, f.size-from)]
		if err := readFull(f.file, b, from); err != nil {
			return false, err
		}
		if len(bytes.Trim(b, "\x00")) > 0 {
			return false, nil
		}
	}
	return true, nil
}

// dropFrom removes the i-th and all later segments, because the valid log ends at the given location. It
// returns an error instead if the log is known to have been durable beyond that location.
func (r *recovery) dropFrom(i int, at format.Location, cause error) error {
	// The variable "beyond" is true if the log was synced past the bad data. The damage is then real
	// corruption, and not a write that a crash cut short. The loop below searches the files for evidence of
	// such a sync.
	//
	// Damage at the start of the oldest file needs no search, unless that file is segment 1. Earlier segments
	// have been deleted, and the log is synced before any deletion.
	beyond := i == 0 && at.Seg != 1
	size := int64(0)
	for j := max(0, i-1); j < len(r.files) && !beyond; j++ {
		f, from := r.files[j], int64(0)
		switch {
		case f.no < at.Seg:
			continue
		case f.no == at.Seg:
			from = at.Off
		}
		var err error
		if beyond, err = r.durableBeyond(f, from, at); err != nil {
			return err
		}
		size += f.size - from
	}
	if beyond {
		if _, located := errors.AsType[*CorruptError](cause); located {
			return cause
		}
		return corrupt(at, cause)
	}
	r.log.logger.Warn("truncating an incomplete log tail left by a crash",
		"segment", segmentName(at.Seg), "offset", at.Off, "bytes", size, "reason", cause)
	return r.remove(i)
}

// remove removes the i-th and all later files, newest first, so that a crash leaves a shorter log without
// gaps.
func (r *recovery) remove(i int) error {
	for j := len(r.files) - 1; j >= i; j-- {
		f := r.files[j]
		if err := errors.Join(f.file.Close(), r.log.removeFile(f.no)); err != nil {
			return err
		}
		r.files = r.files[:j]
	}
	return nil
}

// durableBeyond reports whether the segment file f proves that the log had been synced past a damaged location.
// If so, the damage is real corruption, not an interrupted write. There are two kinds of proof:
//
//   - f is a later segment and has a footer. A footer is written only after all preceding data is durable.
//   - f has a mark frame, which records how far the log was durable, and the mark lies past the damage. Only
//     f's content after the given byte offset is searched.
func (r *recovery) durableBeyond(f *segmentFile, from int64, at format.Location) (bool, error) {
	const chunk = 1 << 20
	if f.no > at.Seg && f.size >= format.HeadSize+format.FooterTail {
		tail := make([]byte, format.FooterTail)
		if err := readFull(f.file, tail, f.size-format.FooterTail); err != nil {
			return false, err
		}
		if _, _, _, err := format.ParseFooterTail(tail, f.size); err == nil {
			return true, nil
		}
	}
	for buf := make([]byte, min(chunk+format.MarkSize, max(f.size-from, 0))); from < f.size; from += chunk {
		b := buf[:min(int64(len(buf)), f.size-from)]
		if err := readFull(f.file, b, from); err != nil {
			return false, err
		}
		if format.MarkBeyond(b, at) {
			return true, nil
		}
	}
	return false, nil
}

// finish makes all recovered data durable and ensures that there is a segment to append to.
func (r *recovery) finish() error {
	l := r.log
	for _, f := range r.files {
		if f.seg.sealed {
			continue
		}
		if err := r.rewrite(f); err != nil {
			return err
		}
	}
	if n := len(r.files); n == 0 || r.files[n-1].seg.sealed {
		if err := r.startSegment(n); err != nil {
			return err
		}
	}
	tail := r.files[len(r.files)-1].seg
	if err := errors.Join(tail.file.Sync(), l.fs.SyncDir()); err != nil {
		return err
	}
	for _, f := range r.files {
		f.seg.nameDurable = true
	}
	for st := range r.index.All() {
		st.BeginSync()
		st.EndSync()
	}
	l.mu.durable = format.Location{Seg: tail.no, Off: tail.end}
	l.write.mark = r.mark
	return nil
}

// startSegment creates the next segment file to append to. n is the number of existing segments, which must all
// be full.
func (r *recovery) startSegment(n int) error {
	r.log.mu.index = r.index
	head, frames := format.Head{No: 1}, []byte(nil)
	if n > 0 {
		last := r.files[n-1].seg
		r.log.mu.Lock()
		roster := r.log.rosterLocked()
		r.log.mu.Unlock()
		head, frames = format.Head{No: last.no + 1, Rosters: roster.count, PrevEnd: last.end}, roster.frames
	}
	s, err := r.log.createSegment(head, frames)
	if err != nil {
		return err
	}
	r.files = append(r.files, &segmentFile{no: s.no, file: s.file, seg: s})
	return nil
}

// rewrite makes a segment durable. It reads the part that is not known to be on disk, writes it back
// unchanged, and syncs the file. An fsync alone would skip cached pages whose earlier writeback failed.
func (r *recovery) rewrite(f *segmentFile) error {
	s := f.seg
	if r.mark.Seg > s.no {
		return nil
	}
	from := int64(0)
	if r.mark.Seg == s.no {
		from = max(s.begin, r.mark.Off)
	}
	unsynced, buf := from, make([]byte, min(1<<20, s.end-from))
	for from < s.end {
		b := buf[:min(int64(len(buf)), s.end-from)]
		if err := readFull(s.file, b, from); err != nil {
			return corrupt(format.Location{Seg: s.no, Off: from}, err)
		}
		if _, err := s.file.WriteAt(b, from); err != nil {
			return err
		}
		from += int64(len(b))
	}
	if err := s.file.Sync(); err != nil {
		return err
	}
	return r.ensureOnDisk(f, unsynced)
}
