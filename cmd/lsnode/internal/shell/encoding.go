package shell

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"unicode/utf16"
	"unicode/utf8"
)

// decodeScript returns the script in r as UTF-8. It recognizes UTF-16, which PowerShell and some Windows
// editors write, by a byte order mark or by the zero byte of an initial ASCII character.
func decodeScript(r io.Reader) (io.Reader, error) {
	in := bufio.NewReaderSize(r, 64<<10)
	head, err := in.Peek(4)
	switch {
	case err != nil && !errors.Is(err, io.EOF):
		return nil, err
	case len(head) < 2:
		return in, nil
	case bytes.Equal(head, []byte("SQLi")):
		return nil, errors.New("the input is a database file, not SQL; convert it with \"sqlite3 FILE .dump\"")
	case len(head) == 4 && (head[0]|head[1] == 0 || head[2]|head[3] == 0):
		return nil, errors.New("the input is UTF-32 or binary data; convert it to UTF-8")
	case head[0] == 0xff && head[1] == 0xfe, head[1] == 0:
		return &utf16Reader{in: in, order: binary.LittleEndian}, nil
	case head[0] == 0xfe && head[1] == 0xff, head[0] == 0:
		return &utf16Reader{in: in, order: binary.BigEndian}, nil
	}
	return in, nil
}

var errUTF16 = errors.New("the script is not valid UTF-16: it is truncated or has an unpaired surrogate")

// utf16Reader converts UTF-16 to UTF-8. Unlike the decoder in golang.org/x/text, it fails on malformed
// input instead of substituting U+FFFD.
type utf16Reader struct {
	in      io.Reader
	order   binary.ByteOrder
	unit    [2]byte
	decoded bytes.Buffer
	err     error // read or decoding error; Read returns it after all decoded text
}

// Read implements [io.Reader].
func (u *utf16Reader) Read(p []byte) (int, error) {
	for u.err == nil && u.decoded.Len() < len(p) {
		r := u.readUnit()
		if u.err == nil && utf16.IsSurrogate(r) {
			if r = utf16.DecodeRune(r, u.readUnit()); r == utf8.RuneError && (u.err == nil || errors.Is(u.err, io.EOF)) {
				u.err = errUTF16
			}
		}
		if u.err == nil {
			u.decoded.WriteRune(r)
		}
	}
	if u.decoded.Len() == 0 {
		return 0, u.err
	}
	return u.decoded.Read(p)
}

// readUnit returns the next code unit, or sets u.err and returns 0.
func (u *utf16Reader) readUnit() rune {
	if _, u.err = io.ReadFull(u.in, u.unit[:]); errors.Is(u.err, io.ErrUnexpectedEOF) {
		u.err = errUTF16
	}
	if u.err != nil {
		return 0
	}
	return rune(u.order.Uint16(u.unit[:]))
}
