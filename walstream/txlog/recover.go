package txlog

import (
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/txlog/internal/format"
	"github.com/lsnode/lsnode/walstream/txlog/internal/index"
)

// recovery holds the state of Open while it rebuilds the index from the segment files.
type recovery struct {
	log     *Log
	files   []*segmentFile
	index   *index.Index
	partial map[string]format.Partial
	mark    format.Location // the log is known to be durable up to here
}

// segmentFile is a segment file found during recovery.
type segmentFile struct {
	no      uint64
	file    file
	size    int64
	head    format.Head
	headErr error // set if the segment header is damaged, incomplete or names another segment
	seg     *segment
}

// recover opens all segment files and rebuilds the index. It uses the index stored at the end of a segment (the
// footer) if that is valid, and otherwise scans the segment. It truncates any incomplete write that a crash
// left at the end of the log.
//
// It then rewrites and syncs all data that is not known to be durable. Syncing alone is not enough: after a
// failed writeback, the kernel may treat a cached page as clean although it never reached the disk.
func (l *Log) recover() error {
	r := &recovery{log: l, index: index.New(), partial: map[string]format.Partial{}}
	err := r.list()
	for i := 0; err == nil && i < len(r.files); i++ {
		err = r.loadSegment(i)
	}
	if err == nil {
		err = r.finish()
	}
	for _, f := range r.files {
		if f.seg != nil {
			l.mu.segs = append(l.mu.segs, f.seg)
		} else {
			err = errors.Join(err, f.file.Close())
		}
	}
	l.mu.index = r.index
	return err
}

// list opens all segment files and reads their headers. If a segment is missing, it removes the later ones, or
// fails if the missing data is known to have been durable.
func (r *recovery) list() error {
	names, err := r.log.fs.List()
	if err != nil {
		return err
	}
	if slices.Contains(names, copyName) { // left by a crash
		if err := r.log.fs.Remove(copyName); err != nil {
			return err
		}
	}
	slices.Sort(names)
	for _, name := range names {
		no, ok := parseSegmentName(name)
		if !ok {
			continue
		}
		f, err := r.log.fs.Open(name)
		if err != nil {
			return err
		}
		r.files = append(r.files, &segmentFile{no: no, file: f})
		if err := r.files[len(r.files)-1].readHead(); err != nil {
			return corrupt(format.Location{Seg: no}, err)
		}
	}
	for i := 1; i < len(r.files); i++ {
		// Check for a gap in the segment numbers. A crash may have lost a new segment's directory entry.
		if no := r.files[i-1].no + 1; r.files[i].no != no {
			return r.dropFrom(i, format.Location{Seg: no}, fmt.Errorf("%w: the file is missing", walstream.ErrCorrupt))
		}
	}
	return nil
}

// readHead reads the segment header. It records a damaged header in f.headErr rather than returning an
// error.
func (f *segmentFile) readHead() error {
	var err error
	if f.size, err = f.file.Size(); err != nil {
		return err
	}
	var b [format.HeadSize]byte
	if err = readFull(f.file, b[:], 0); err == nil {
		f.head, err = format.ParseHead(b[:])
	}
	switch {
	case err == nil && f.head.No != f.no:
		err = fmt.Errorf("%w: its header belongs to segment %d", walstream.ErrCorrupt, f.head.No)
	case errors.Is(err, walstream.ErrVersion), err != nil && !isDamage(err):
		return err
	}
	f.headErr = err
	return nil
}

// loadSegment adds the i-th segment to the index. If it finds an incomplete write left by a crash, it truncates
// the log there.
func (r *recovery) loadSegment(i int) error {
	f := r.files[i]
	if f.headErr != nil {
		return r.truncate(i, 0, f.headErr)
	}
	f.seg = newSegment(f.head, f.file, f.size)
	end, err := r.loadRoster(f)
	if err != nil {
		return r.handleDamage(i, 0, err)
	}
	f.seg.begin = end
	if ok, err := r.loadFooter(f); ok || err != nil {
		return err
	}
	limit, next := f.size, i+1 < len(r.files) && r.files[i+1].headErr == nil
	if next {
		limit = min(limit, r.files[i+1].head.PrevEnd)
	}
	end, err = r.scan(f, limit)
	if err == nil && next && end < r.files[i+1].head.PrevEnd {
		err = corrupt(format.Location{Seg: f.no, Off: end}, walstream.ErrTorn)
	}
	f.seg.end = end
	if err != nil {
		return r.handleDamage(i, end, err)
	}
	if i+1 < len(r.files) {
		f.seg.footer = format.AppendFooter(nil, end, r.index.Entries(f.no, f.seg.touched, r.partial))
	}
	return nil
}

// loadRoster reads a segment file's roster and returns the offset after it. The roster lists each database's
// position at the start of the segment.
//
// The roster of the oldest segment determines where each database's log begins.
func (r *recovery) loadRoster(f *segmentFile) (int64, error) {
	s := &scanner{segs: []*segment{f.seg}, ends: []int64{f.size}, at: format.Location{Seg: f.no, Off: format.HeadSize}}
	headers, err := readRoster(s, f.head.Rosters)
	if err != nil || f != r.files[0] {
		return s.at.Off, err
	}
	for i := range headers {
		r.index.Rebase(&headers[i], format.Location{Seg: f.no}, s.at)
	}
	return s.at.Off, nil
}

func readRoster(s *scanner, n uint32) ([]walstream.Header, error) {
	var out []walstream.Header
	for range n {
		kind, body, err := nextControl(s)
		if err != nil {
			return nil, err
		}
		h, ok := format.ParseRoster(body)
		if !ok || kind != format.KindRoster {
			return nil, s.fail(walstream.ErrCorrupt)
		}
		out = append(out, h)
	}
	return out, nil
}

// nextControl reads the next log entry, which must be a control frame (the log's own metadata) rather than a
// transaction record. It returns the frame's kind and body.
func nextControl(s *scanner) (byte, []byte, error) {
	f, err := s.next()
	if errors.Is(err, io.EOF) {
		err = s.fail(walstream.ErrTorn)
	}
	if err != nil {
		return 0, nil, err
	}
	b, err := s.load(&f)
	if err != nil {
		return 0, nil, err
	}
	kind, body, err := format.ParseControl(b)
	if err != nil {
		return 0, nil, corrupt(f.at, err)
	}
	return kind, body, nil
}

// loadFooter adds a segment to the index without scanning it, by reading the footer that summarizes a full
// segment. It returns false if the segment has no valid footer.
func (r *recovery) loadFooter(f *segmentFile) (bool, error) {
	if f.size < format.HeadSize+format.FooterTail {
		return false, nil
	}
	tail := make([]byte, format.FooterTail)
	if err := readFull(f.file, tail, f.size-format.FooterTail); err != nil {
		return false, corrupt(format.Location{Seg: f.no, Off: f.size - format.FooterTail}, err)
	}
	offset, size, sum, err := format.ParseFooterTail(tail, f.size)
	if err != nil {
		return false, nil
	}
	body := make([]byte, size)
	if err := readFull(f.file, body, offset); err != nil {
		return false, corrupt(format.Location{Seg: f.no, Off: offset}, err)
	}
	entries, err := format.ParseFooter(body, sum)
	if err != nil {
		return false, nil
	}
	clear(r.partial)
	for i := range entries {
		e := &entries[i]
		r.index.Load(f.no, r.files[0].no, e)
		if e.Open.Parts > 0 {
			r.partial[e.Name] = e.Open
		}
	}
	f.seg.end, f.seg.sealed, f.seg.footerSize = offset, true, f.size-offset
	r.mark = format.Location{Seg: f.no, Off: offset}
	return true, nil
}

// scan reads a segment up to the offset limit and adds its entries to the index. It returns the offset at which
// the valid entries end.
func (r *recovery) scan(f *segmentFile, limit int64) (int64, error) {
	s := &scanner{segs: []*segment{f.seg}, ends: []int64{limit}, at: format.Location{Seg: f.no, Off: f.seg.begin},
		transient: true}
	for {
		at := s.at
		fr, err := s.next()
		if errors.Is(err, io.EOF) {
			return at.Off, nil
		}
		if err == nil {
			var b []byte
			if b, err = s.load(&fr); err == nil {
				err = r.indexFrame(f.seg, fr, b)
			}
		}
		if err != nil {
			return at.Off, err
		}
	}
}

// indexFrame updates the recovered state with one log entry, whose bytes are in b.
func (r *recovery) indexFrame(seg *segment, f frame, b []byte) error {
	if f.isRecord() {
		record, err := walstream.DecodeRecord(b)
		if err != nil {
			return corrupt(f.at, err)
		}
		return r.indexRecord(seg, f, record)
	}
	kind, body, err := format.ParseControl(b)
	if err != nil {
		return corrupt(f.at, err)
	}
	switch kind {
	case format.KindMark:
		if durable, ok := format.ParseMark(body); ok {
			r.mark = durable
		}
	case format.KindVoid:
		v, err := format.ParseVoid(body)
		if err != nil {
			return corrupt(f.at, err)
		}
		r.index.Void(v, f.at, f.end())
		seg.touched[v.Database] = struct{}{}
		delete(r.partial, v.Database)
	}
	return nil
}

// indexRecord processes one record of a transaction, which may consist of several. It adds the transaction to
// the index when it sees the final record.
func (r *recovery) indexRecord(seg *segment, f frame, record *walstream.Record) error {
	name := record.Database
	p, known := r.partial[name]
	switch {
	case record.First:
		p = format.Partial{Start: f.at}
	case !known && f.at.Seg == r.files[0].no:
		// The oldest segment lacks this transaction's first record, presumably because that record was in a
		// deleted segment. The transaction cannot be read. Track its other records anyway, because the last one
		// gives the database's position.
		p = format.Partial{Parts: uint32(record.Part)}
	case !known || int(p.Parts) != record.Part:
		if record.Last { // until then, the entry keeps later records from counting as the case above
			delete(r.partial, name)
		}
		return nil
	}
	if p.Parts++; !record.Last {
		r.partial[name] = p
		return nil
	}
	delete(r.partial, name)
	seg.touched[name] = struct{}{}
	h := &record.Header
	switch {
	case h.Kind == walstream.KindBase:
		r.index.Rebase(h, f.at, f.end())
	case p.Start.Seg < r.files[0].no:
		r.index.Orphan(h, f.end())
	default:
		var last walstream.Position
		if st := r.index.Get(name); st != nil {
			last = st.Last.Post
		}
		if h.Pre != last {
			return corrupt(f.at, fmt.Errorf("%w: transaction of %s begins at %v, not at %v", errChain, name, h.Pre, last))
		}
		r.index.Add(h, p.Start, f.at, f.end())
	}
	return nil
}

// errChain means that a stored transaction does not start where the previous one ended. A torn write cannot
// cause that, so recovery fails instead of truncating the log.
var errChain = fmt.Errorf("%w: gap", walstream.ErrCorrupt)
