package shell

import (
	"bufio"
	"errors"
	"io"
	"slices"

	"github.com/lsnode/lsnode/internal/sys/textfile"
)

// decodeScript returns the script in r, converted to UTF-8 if a byte order mark declares UTF-16, as PowerShell writes it.
// Other bytes stay as they are, because the scanner accepts invalid UTF-8 in a comment.
func decodeScript(r io.Reader) (io.Reader, error) {
	in := bufio.NewReader(textfile.NewReader(bufio.NewReaderSize(r, 64<<10)))
	head, err := in.Peek(4)
	switch {
	case err != nil && !errors.Is(err, io.EOF):
		return nil, err
	case string(head) == "SQLi":
		return nil, errors.New("the input is a database file, not SQL; convert it with \"sqlite3 FILE .dump\"")
	case slices.Contains(head, 0):
		return nil, errors.New("the input is binary data, UTF-32, or UTF-16 without a byte order mark; convert it to UTF-8")
	}
	return in, nil
}
