package fastjson

import (
	"bytes"
	"encoding/json"
	"strconv"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/lsnode/lsnode/node/api/hrana"
)

// DecodePipeline decodes a request in [hrana.FormPipeline]. The result does not refer to body.
func DecodePipeline(body []byte) (*hrana.Pipeline, error) {
	if p, ok := decodeSimple(body); ok {
		return p, nil
	}
	return hrana.FormPipeline.Read(body)
}

// decodeSimple is the fast path of DecodePipeline. It handles simple requests such as "execute" and "close",
// but not batches or scripts. It returns false for input that is unsupported or invalid.
func decodeSimple(body []byte) (*hrana.Pipeline, bool) {
	d, p := decoder{rest: body}, new(hrana.Pipeline)
	for o := d.object(); o.next(); {
		switch string(o.key) {
		case "baton":
			if o.once(0); !d.literal("null") {
				p.Baton = string(d.text())
			}
		case "requests":
			o.once(1)
			p.Requests = make([]hrana.Request, 0, 2)
			for a := d.array(); a.next(); {
				p.Requests = append(p.Requests, d.request())
			}
		default:
			d.fail()
		}
	}
	d.skipSpace()
	return p, !d.failed && len(d.rest) == 0
}

func (d *decoder) request() (r hrana.Request) {
	for o := d.object(); o.next(); {
		switch string(o.key) {
		case "type":
			r.Type = intern(d.text())
		case "stmt":
			o.once(0)
			r.Stmt = d.stmt()
		default:
			d.fail()
		}
	}
	return r
}

func (d *decoder) stmt() *hrana.Stmt {
	s := new(hrana.Stmt)
	for o := d.object(); o.next(); {
		switch string(o.key) {
		case "sql":
			s.SQL = new(string(d.text()))
		case "args":
			o.once(0)
			s.Args = []hrana.Value{}
			for a := d.array(); a.next(); {
				s.Args = append(s.Args, d.value())
			}
		case "named_args":
			o.once(1)
			s.NamedArgs = []hrana.NamedArg{}
			for a := d.array(); a.next(); {
				s.NamedArgs = append(s.NamedArgs, d.namedArg())
			}
		case "want_rows":
			if s.WantRows = new(d.literal("true")); !*s.WantRows && !d.literal("false") {
				d.fail()
			}
		default:
			d.fail()
		}
	}
	return s
}

func (d *decoder) namedArg() (a hrana.NamedArg) {
	for o := d.object(); o.next(); {
		switch string(o.key) {
		case "name":
			a.Name = string(d.text())
		case "value":
			o.once(0)
			a.Value = d.value()
		default:
			d.fail()
		}
	}
	return a
}

func (d *decoder) value() (v hrana.Value) {
	for o := d.object(); o.next(); {
		switch string(o.key) {
		case "type":
			o.once(0)
			v.Type = intern(d.text())
		case "value":
			if o.once(1); v.Type == "float" {
				v.Value = d.number()
			} else {
				v.Value = string(d.text())
			}
		case "base64":
			v.Base64 = new(string(d.text()))
		default:
			d.fail()
		}
	}
	return v
}

// intern converts b to a string, without allocating if it is a common type name.
func intern(b []byte) string {
	for _, s := range [...]string{"execute", "close", "integer", "text", "null", "float", "blob"} {
		if string(b) == s {
			return s
		}
	}
	return string(b)
}

// decoder reads JSON tokens. After a failure it has no more input, so callers need to check only at the end.
type decoder struct {
	rest   []byte
	failed bool
}

func (d *decoder) fail() { d.rest, d.failed = nil, true }

func (d *decoder) skipSpace() {
	for len(d.rest) > 0 && isSpace(d.rest[0]) {
		d.rest = d.rest[1:]
	}
}

func isSpace(c byte) bool { return c == ' ' || c == '\n' || c == '\t' || c == '\r' }

// accept consumes c if it is the next token.
func (d *decoder) accept(c byte) bool {
	if d.skipSpace(); len(d.rest) == 0 || d.rest[0] != c {
		return false
	}
	d.rest = d.rest[1:]
	return true
}

func (d *decoder) expect(c byte) {
	if !d.accept(c) {
		d.fail()
	}
}

// literal consumes word if the input continues with it.
func (d *decoder) literal(word string) (found bool) {
	d.skipSpace()
	d.rest, found = bytes.CutPrefix(d.rest, []byte(word))
	return found
}

func (d *decoder) number() float64 {
	d.skipSpace()
	digits := d.rest[:len(d.rest)-len(bytes.TrimLeft(d.rest, "+-.0123456789Ee"))]
	d.rest = d.rest[len(digits):]
	f, err := strconv.ParseFloat(string(digits), 64)
	if err != nil || !json.Valid(digits) { // ParseFloat accepts more forms than JSON does.
		d.fail()
	}
	return f
}

// text reads a string. The result may refer to the input.
func (d *decoder) text() []byte {
	d.expect('"')
	// decoded holds the string's content up to and including the latest escape sequence. It stays nil if the
	// string has none.
	var decoded []byte
	for i := 0; i < len(d.rest) && d.rest[i] >= ' '; {
		switch d.rest[i] {
		case '"':
			text := d.rest[:i]
			if decoded != nil {
				text = append(decoded, text...)
			}
			if d.rest = d.rest[i+1:]; !utf8.Valid(text) {
				d.fail()
			}
			return text
		case '\\':
			decoded = append(decoded, d.rest[:i]...)
			d.rest, i = d.rest[i+1:], 0
			decoded = utf8.AppendRune(decoded, d.escape())
		default:
			i++
		}
	}
	d.fail()
	return nil
}

// escape reads the part of an escape sequence that follows the backslash. It fails on UTF-16 surrogates.
func (d *decoder) escape() rune {
	if len(d.rest) > 4 && d.rest[0] == 'u' {
		if r, err := strconv.ParseUint(string(d.rest[1:5]), 16, 16); err == nil && !utf16.IsSurrogate(rune(r)) {
			d.rest = d.rest[5:]
			return rune(r)
		}
	} else if len(d.rest) > 0 {
		if i := bytes.IndexByte([]byte(`"\/bfnrt`), d.rest[0]); i >= 0 {
			d.rest = d.rest[1:]
			return rune("\"\\/\b\f\n\r\t"[i])
		}
	}
	d.fail()
	return 0
}

// members iterates over the fields of an object or the elements of an array.
type members struct {
	d       *decoder
	end     byte // the closing bracket
	started bool
	key     []byte // name of the current field
	seen    uint8  // bit set in which [members.once] records the fields that have occurred
}

func (d *decoder) object() members {
	d.expect('{')
	return members{d: d, end: '}'}
}

func (d *decoder) array() members {
	d.expect('[')
	return members{d: d, end: ']'}
}

// next advances to the next member's value, and returns false at the end or after a failure.
func (m *members) next() bool {
	if m.d.accept(m.end) {
		return false
	}
	if m.started {
		m.d.expect(',')
	}
	if m.started = true; m.end == '}' {
		m.key = m.d.text()
		m.d.expect(':')
	}
	return !m.d.failed
}

// The once method records that a field of a JSON object has been seen. A duplicate field makes this fast
// decoder fail, and the caller then falls back to encoding/json. The field parameter is a bit index from 0 to
// 7.
func (m *members) once(field uint8) {
	if m.seen&(1<<field) != 0 {
		m.d.fail()
	}
	m.seen |= 1 << field
}
