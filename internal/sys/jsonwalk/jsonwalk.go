// Package jsonwalk reads JSON in one pass and without reflection. It is for messages that have an entry per row or
// statement, where encoding/json would take ten times as long as the query.
//
// Package jsontext does the parsing.
//
// Unlike encoding/json, a [Reader] leaves the matching of names to its caller, so their case matters.
package jsonwalk

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"iter"
	"strconv"
	"sync"
	"unicode/utf8"
)

// Reader reads a series of JSON values. It retains its first error: later calls return zero values, and loops end.
// A caller therefore needs to check [Reader.Err] only before it uses the results.
type Reader struct {
	in   jsontext.Decoder
	err  error
	text []byte // holds the content of the latest string that had escapes

	data   []byte       // the whole input, or nil if it is a stream
	source bytes.Buffer // passes data to the decoder, which does not copy a bytes.Buffer
}

// lenient makes a decoder accept what encoding/json accepts.
var lenient = []jsontext.Options{jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true)}

// New returns a Reader for a stream. The Reader holds only the current value in memory. It reads about 4 KiB at a
// time, so buffer a stream whose reads are costly.
func New(in io.Reader) *Reader {
	r := new(Reader)
	r.in.Reset(in, lenient...)
	return r
}

var readers = sync.Pool{New: func() any { return new(Reader) }}

// Walk calls read with a Reader for data, which must be exactly one JSON value, and returns the Reader's error. The
// Reader is valid only during that call.
func Walk(data []byte, read func(*Reader)) error {
	r := readers.Get().(*Reader)
	r.reset(data)
	read(r)
	r.skipIfUnread(0)
	err := r.finish()
	r.reset(nil) // A pooled Reader must not keep a large input alive.
	readers.Put(r)
	return err
}

func (r *Reader) reset(data []byte) {
	r.data, r.source, r.text, r.err = data, *bytes.NewBuffer(data), nil, nil
	r.in.Reset(&r.source, lenient...)
}

// finish returns the Reader's error, or an error if anything but white space follows the first value.
func (r *Reader) finish() error {
	switch {
	case r.err == io.EOF:
		return io.ErrUnexpectedEOF
	case r.err == nil && len(bytes.TrimLeft(r.data[r.in.InputOffset():], " \t\r\n")) > 0:
		return errors.New("read JSON: unexpected data after the value")
	}
	return r.err
}

// Err returns the first error. It is [io.EOF] only if a stream has ended between two top-level values.
func (r *Reader) Err() error { return r.err }

// Fail records err, unless it is nil or r has already failed.
func (r *Reader) Fail(err error) {
	if r.err == nil {
		r.err = err
	}
}

// expected records that the latest value is not of the given kind.
func (r *Reader) expected(kind string) {
	if r.err == nil {
		r.err = fmt.Errorf("read JSON: expected %s at %q", kind, r.in.StackPointer())
	}
}

// Peek returns the first byte of the next value, or '0' for any number. It returns 0 at the end or after an error.
func (r *Reader) Peek() byte {
	if r.err != nil {
		return 0
	}
	return byte(r.in.PeekKind())
}

// Raw reads a value and returns its JSON text, which is valid until the next call of a method.
func (r *Reader) Raw() (value []byte) {
	if r.err == nil {
		value, r.err = r.in.ReadValue()
	}
	return value
}

// Text reads a string and returns its content, which is valid until the next call of a method.
func (r *Reader) Text() []byte {
	value := r.Raw()
	if !isString(value) {
		r.expected("a string")
		return nil
	}
	if content := value[1 : len(value)-1]; isVerbatim(content) {
		return content
	}
	r.text = appendUnquoted(r.text[:0], value)
	return r.text
}

// Int reads an integer.
func (r *Reader) Int() int64 {
	n, err := strconv.ParseInt(string(r.Raw()), 10, 64)
	if err != nil {
		r.expected("a 64-bit integer")
		return 0
	}
	return n
}

// Decode reads a value into v with encoding/json. Use it for the parts of a message that are rare or small.
func (r *Reader) Decode(v any) {
	if value := r.Raw(); r.err == nil {
		r.err = json.Unmarshal(value, v)
	}
}

// Object reads an object or null, and yields the name of each member. The name is valid until the next call of a
// method. The loop's body may read the member's value; otherwise that value is skipped. After a break, the Reader is
// still inside the object.
func (r *Reader) Object() iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for open := r.open('{', "an object"); open && r.more('}'); {
			name := r.Text()
			start := r.in.InputOffset()
			if r.err != nil || !yield(name) {
				return
			}
			r.skipIfUnread(start)
		}
	}
}

// Array is like [Reader.Object] for an array or null. It yields the index of each element.
func (r *Reader) Array() iter.Seq[int] {
	return func(yield func(int) bool) {
		for i, open := 0, r.open('[', "an array"); open && r.more(']'); i++ {
			start := r.in.InputOffset()
			if !yield(i) {
				return
			}
			r.skipIfUnread(start)
		}
	}
}

// skipIfUnread discards the next value if the Reader is still at the given offset.
func (r *Reader) skipIfUnread(offset int64) {
	if r.err == nil && r.in.InputOffset() == offset {
		r.err = r.in.SkipValue()
	}
}

// open reads an opening bracket or null, and reports whether it was the bracket.
func (r *Reader) open(bracket jsontext.Kind, kind string) bool {
	got := r.token()
	if got != bracket && got != 'n' {
		r.expected(kind)
	}
	return got == bracket
}

// more reports whether another member follows. Otherwise it reads the closing bracket.
func (r *Reader) more(bracket byte) bool {
	if next := r.Peek(); next != bracket && next != 0 {
		return true
	}
	r.token() // also reports the error that Peek has found
	return false
}

func (r *Reader) token() jsontext.Kind {
	var t jsontext.Token
	if r.err == nil {
		t, r.err = r.in.ReadToken()
	}
	return t.Kind()
}

// Member is a member of a JSON object.
type Member struct {
	Name  string
	Value []byte // JSON text
}

// Members reads an object or null, and returns its members in order. The result is nil only after null or an error.
// During a [Walk], the values refer to its data; those of a stream are copies.
func (r *Reader) Members() []Member { return r.MembersLike(nil) }

// retain returns the value that was just read in a form that stays valid.
func (r *Reader) retain(value []byte) []byte {
	if r.data == nil {
		return bytes.Clone(value)
	}
	end := int(r.in.InputOffset())
	return r.data[end-len(value) : end : end]
}

// Unquote returns the content of a JSON value, and reports whether that value is a string. The content may refer to
// value, and is arbitrary if the string is malformed.
func Unquote(value []byte) (text []byte, ok bool) {
	if !isString(value) {
		return nil, false
	}
	if content := value[1 : len(value)-1]; isVerbatim(content) {
		return content, true
	}
	return appendUnquoted(nil, value), true
}

func isString(value []byte) bool { return len(value) >= 2 && value[0] == '"' }

// isVerbatim reports whether the text between a string's quotes is also its content.
func isVerbatim(text []byte) bool { return bytes.IndexByte(text, '\\') < 0 && utf8.Valid(text) }

// appendUnquoted appends the content of a string. Like encoding/json, it replaces invalid Unicode with U+FFFD.
func appendUnquoted(b, quoted []byte) []byte {
	b, _ = jsontext.AppendUnquote(b, quoted) // The error reports that replacement.
	return b
}
