package textfile

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"
)

func TestReadAllHonorsAByteOrderMark(t *testing.T) {
	for name, c := range map[string]struct{ data, want string }{
		"empty":     {"", ""},
		"only mark": {"\ufeff", ""},
		"one byte":  {"a", "a"},
		"UTF-8":     {"é\r\n\ufffd", "é\r\n\ufffd"},
		"marked":    {"\ufeffé\ufffd", "é\ufffd"},
		"UTF-16LE":  {"\xff\xfe\xe9\x00\x3d\xd8\x00\xde\xfd\xff", "é😀\ufffd"},
		"UTF-16BE":  {"\xfe\xff\x00\xe9\xd8\x3d\xde\x00\xff\xfd", "é😀\ufffd"},
		"long":      {"\xff\xfe" + strings.Repeat("a\x00\x3d\xd8\x00\xde\xfd\xff", 3000), strings.Repeat("a😀\ufffd", 3000)},
	} {
		t.Run(name, func(t *testing.T) {
			if got, err := ReadAll(strings.NewReader(c.data), "FILE", len(c.data)); err != nil || got != c.want {
				t.Errorf("ReadAll() = %q, %v; want %q", got, err, c.want)
			}
			got, err := io.ReadAll(NewReader(iotest.OneByteReader(strings.NewReader(c.data))))
			if err != nil || string(got) != c.want {
				t.Errorf("NewReader() yields %q, %v; want %q", got, err, c.want)
			}
		})
	}
}

func TestReadAllRejectsWhatItWouldHaveToGuess(t *testing.T) {
	for name, c := range map[string]struct{ data, want string }{
		"Windows-1252":       {"a\nsecret\xfc", "FILE is not UTF-8 text (line 2)"},
		"false mark":         {"\ufeffsecret\xfc", "FILE is not UTF-8 text (line 1)"},
		"unmarked UTF-16":    {"a\x00b\x00", "FILE is not UTF-8 text"},
		"UTF-32":             {"\xff\xfe\x00\x00a\x00\x00\x00", "FILE is not UTF-8 text"},
		"truncated UTF-16":   {"\xff\xfea\x00b", "FILE: the text is not valid UTF-16"},
		"unpaired surrogate": {"\xff\xfe\xfd\xff\x00\xd8a\x00", "FILE: the text is not valid UTF-16"},
	} {
		_, err := ReadAll(strings.NewReader(c.data), "FILE", 100)
		if err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: ReadAll() = %v, want %q without the text", name, err, c.want)
		}
	}
}

func TestReadAllStopsAtTheLimit(t *testing.T) {
	in := strings.NewReader(strings.Repeat("a", 1000))
	if _, err := ReadAll(in, "FILE", 10); err == nil || !strings.Contains(err.Error(), "FILE is larger than 10 bytes") {
		t.Errorf("ReadAll() = %v, want an error about the size", err)
	}
	if read := 1000 - in.Len(); read != 11 {
		t.Errorf("read %d bytes, want 11", read)
	}
}

func TestReadNamesTheFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	if _, err := Read(path, 10); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("Read() = %v, want fs.ErrNotExist", err)
	}
	if err := os.WriteFile(path, []byte("\xfc"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Read(path, 10); err == nil || !strings.Contains(err.Error(), path) {
		t.Errorf("Read() = %v, want an error that names %s", err, path)
	}
}

func TestNewReaderPassesOnRawBytes(t *testing.T) {
	for _, mark := range []string{"", "\ufeff"} {
		const raw = "-- caf\xe9\x00"
		if got, err := io.ReadAll(NewReader(strings.NewReader(mark + raw))); err != nil || string(got) != raw {
			t.Errorf("NewReader() yields %q, %v; want %q", got, err, raw)
		}
	}
}
