package pull

// ReadAhead reads the pages of a snapshot in order, many at a time.
type ReadAhead struct {
	s     *Snapshot
	buf   []byte
	first uint32 // the page with which buf begins
}

// NewReadAhead returns one that has read nothing of a snapshot yet.
func NewReadAhead(s *Snapshot) *ReadAhead { return &ReadAhead{s: s} }

const readAheadBytes = 256 << 10

// Read reads one page. One that can't be read is an error of its own, and not of its
// neighbours.
func (r *ReadAhead) Read(no uint32, page []byte) error {
	size := len(page)
	if i := int64(no) - int64(r.first); i < 0 || i >= int64(len(r.buf)/size) {
		count := min(max(readAheadBytes/size, 1), int(r.s.PageCount-no)+1)
		if cap(r.buf) < count*size {
			r.buf = make([]byte, count*size)
		}
		r.buf, r.first = r.buf[:count*size], no
		if err := r.s.ReadPages(no, r.buf); err != nil {
			r.buf = r.buf[:0]
			return r.s.ReadPages(no, page)
		}
	}
	copy(page, r.buf[int(no-r.first)*size:])
	return nil
}
