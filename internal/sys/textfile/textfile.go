// Package textfile decodes the text files that operators write or keep, such as configuration, tokens and SQL scripts.
//
// A file is UTF-8, unless a byte order mark declares UTF-16. The package guesses no other encoding and replaces no
// character, because either would silently alter a password. Its errors never quote the text.
//
// Files that another program reads too, such as systemd's, follow that program's rules instead.
package textfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Read is like [ReadAll] for the file at path.
func Read(path string, limit int) (string, error) {
	text, err := ReadUnchecked(path, limit)
	if err != nil {
		return "", err
	}
	return checked(text, path)
}

// ReadUnchecked is like [Read], but accepts invalid UTF-8 and zero bytes. It is for formats such as PEM, whose parser skips
// arbitrary text.
func ReadUnchecked(path string, limit int) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	return decode(f, path, limit)
}

// ReadAll returns the text in r as UTF-8, without a byte order mark. It rejects more than limit bytes, invalid text
// and zero bytes. Errors refer to the input by the given name.
func ReadAll(r io.Reader, name string, limit int) (string, error) {
	text, err := decode(r, name, limit)
	if err != nil {
		return "", err
	}
	return checked(text, name)
}

// decode reads at most limit bytes, removes a byte order mark, and converts UTF-16 to UTF-8.
func decode(r io.Reader, name string, limit int) (string, error) {
	data, err := io.ReadAll(io.LimitReader(r, int64(limit)+1))
	if err != nil {
		return "", err
	}
	if len(data) > limit {
		return "", fmt.Errorf("%s is larger than %d bytes; check that it is the right file", name, limit)
	}
	text, _, err := transform.String(newDecoder(), string(data))
	if err != nil {
		return "", fmt.Errorf("%s: %w", name, err)
	}
	return text, nil
}

// checked returns text, or an error that names its first line with invalid UTF-8 or a zero byte.
func checked(text, name string) (string, error) {
	number := 0
	for line := range strings.Lines(text) {
		number++
		if !utf8.ValidString(line) || strings.Contains(line, "\x00") {
			return "", fmt.Errorf("%s is not UTF-8 text (line %d); save it as UTF-8", name, number)
		}
	}
	return text, nil
}

// NewReader returns a stream of the text in r, without a byte order mark. It converts UTF-16 to UTF-8, and passes on
// all other input unchecked.
func NewReader(r io.Reader) io.Reader { return transform.NewReader(r, newDecoder()) }

var errUTF16 = errors.New("the text is not valid UTF-16: it is truncated or has an unpaired surrogate")

// strictDecoder fails where the decoder that it wraps substitutes U+FFFD for malformed UTF-16.
type strictDecoder struct{ transform.Transformer }

func newDecoder() strictDecoder { return strictDecoder{unicode.BOMOverride(transform.Nop)} }

// Transform implements [transform.Transformer].
func (d strictDecoder) Transform(dst, src []byte, atEOF bool) (nDst, nSrc int, err error) {
	nDst, nSrc, err = d.Transformer.Transform(dst, src, atEOF)
	substituted := bytes.Count(dst[:nDst], []byte("\ufffd"))
	for _, original := range []string{"\ufffd", "\xfd\xff", "\xff\xfd"} { // in UTF-8, UTF-16LE and UTF-16BE
		substituted -= bytes.Count(src[:nSrc], []byte(original))
	}
	if substituted > 0 {
		return 0, 0, errUTF16
	}
	return nDst, nSrc, err
}
