package jsonwalk

// MembersLike is like [Reader.Members], but overwrites an earlier result. It allocates nothing if the names are the
// same, as they are in a series of rows.
func (r *Reader) MembersLike(earlier []Member) []Member {
	var all []Member
	if r.Peek() == '{' {
		if all = earlier[:0]; all == nil {
			all = make([]Member, 0, 8)
		}
	}
	for name := range r.Object() {
		var m Member
		if i := len(all); i < len(earlier) && earlier[i].Name == string(name) {
			m.Name = earlier[i].Name
		} else {
			m.Name = string(name)
		}
		m.Value = r.retain(r.Raw())
		all = append(all, m)
	}
	if r.err != nil {
		return nil
	}
	return all
}

// Capture calls read, which must read exactly one value, and returns that value's JSON text. It returns nil after an
// error, and outside a [Walk].
func (r *Reader) Capture(read func()) []byte {
	start := r.in.InputOffset()
	read()
	if r.err != nil || r.data == nil {
		return nil
	}
	end := r.in.InputOffset()
	for start < end && isSeparator(r.data[start]) {
		start++
	}
	return r.data[start:end:end]
}

// isSeparator reports whether c is white space or a delimiter, in valid JSON.
func isSeparator(c byte) bool {
	return c == ':' || c == ',' || c <= ' '
}
