package pull

// ReadAhead buffers sequential page reads from a snapshot.
type ReadAhead struct {
	s     *Snapshot
	buf   []byte
	first uint32 // number of the first page in buf
}

// NewReadAhead returns a ReadAhead for s with an empty buffer.
func NewReadAhead(s *Snapshot) *ReadAhead { return &ReadAhead{s: s} }

const readAheadBytes = 256 << 10

// Read copies the page with the given number into the page buffer. If reading ahead fails, Read retries with
// only the requested page, so that an unreadable page does not cause errors for its neighbors.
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
