package durable

import (
	"bytes"
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// Line returns line i (from 0) of text, including its padding and newline. text is the content of a file
// that [WriteLine] wrote with the given line length. The result is shorter if text is truncated.
func Line(text []byte, length, i int) []byte {
	return text[min(i*length, len(text)):min((i+1)*length, len(text))]
}

// WriteLine overwrites line i of a two-line file with one write and one fsync. It is intended for small
// values where latency matters. A crash can tear that line but not the other, so the caller should put a
// checksum in each line and overwrite the older one.
//
// Lines are padded with spaces to length bytes, including the newline. If the file is missing or has the
// wrong size, WriteLine replaces it with both lines.
func WriteLine(path string, lines [2][]byte, length, i int) (err error) {
	var text []byte
	for _, line := range lines {
		if len(line) >= length {
			return fmt.Errorf("write %s: line has %d bytes, but the limit is %d", path, len(line), length-1)
		}
		text = append(text, line...)
		text = append(text, bytes.Repeat([]byte{' '}, length-1-len(line))...)
		text = append(text, '\n')
	}
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return WriteFile(path, text, 0o600)
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	if info, err := f.Stat(); err != nil || info.Size() != int64(len(text)) {
		return WriteFile(path, text, 0o600)
	}
	if _, err := f.WriteAt(Line(text, length, i), int64(i*length)); err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	if err := unix.Fdatasync(int(f.Fd())); err != nil {
		return fmt.Errorf("sync %s: %w", path, err)
	}
	return nil
}
