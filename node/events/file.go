package events

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/lsnode/lsnode/walstream/durable"
)

// block is how many IDs are reserved at a time.
const block = 4096

// fileVersion is the version of the file. Within it events may get types and
// fields; a file whose reservations can't be read would let IDs be given twice.
const fileVersion = 1

// reservation is a line of the file that is no event: all IDs up to it may have
// been given. The first line is one, and has the version of the file; one without
// is of the first.
type reservation struct {
	Version  int    `json:"version,omitempty"`
	Reserved uint64 `json:"reserved"`
}

// file is DATA-DIR/events.jsonl: a line of JSON for each event, and for each
// reservation of IDs, which is durable long before the first of them is given.
type file struct {
	path     string
	f        *os.File
	reserved uint64 // IDs up to it may be given
	lines    int    // in the file
}

// load reads the events of a file and the highest ID that may have been given.
// Lines that are no such thing, such as a torn last one, are left out.
func load(path string) (events []Event, reserved uint64, err error) {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, 0, nil
	}
	if err != nil {
		return nil, 0, err
	}
	defer f.Close() // only read from
	return parse(f)
}

// parse is load of an open file. IDs that do not grow are damage as well.
func parse(in io.Reader) (events []Event, reserved uint64, err error) {
	lines := bufio.NewReaderSize(in, maxEvent)
	last := uint64(0)
	for {
		line, err := lines.ReadSlice('\n')
		if err == io.EOF {
			return events, max(reserved, last), nil // what has no end was torn
		}
		if errors.Is(err, bufio.ErrBufferFull) {
			continue // no line of ours is so long
		}
		if err != nil {
			return nil, 0, err
		}
		var head struct {
			Version int `json:"version"`
		}
		if json.Unmarshal(line, &head) == nil && head.Version > fileVersion {
			return nil, 0, fmt.Errorf("version is %d, this program knows %d: a later lsnode wrote it, upgrade this one",
				head.Version, fileVersion)
		}
		var r reservation
		if json.Unmarshal(line, &r) == nil && r.Reserved != 0 {
			if r.Reserved < 1<<62 { // else it is damage, and would use up all IDs
				reserved = max(reserved, r.Reserved)
			}
			continue
		}
		if e, err := Decode(line); err == nil && e.ID > last && e.ID < 1<<62 {
			events, last = append(events, e), e.ID
		}
	}
}

// rewrite puts a file with the given events in place of this one, durably.
func (f *file) rewrite(events []Event) (err error) {
	tmp, err := os.CreateTemp(filepath.Dir(f.path), filepath.Base(f.path)+".*")
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			err = errors.Join(fmt.Errorf("rewrite %s: %w", f.path, err), tmp.Close(), os.Remove(tmp.Name()))
		}
	}()
	out := bufio.NewWriter(tmp)
	enc := json.NewEncoder(out)
	if err := enc.Encode(reservation{Version: fileVersion, Reserved: f.reserved}); err != nil {
		return err
	}
	for _, e := range events {
		if err := enc.Encode(e); err != nil {
			return err
		}
	}
	if err := errors.Join(out.Flush(), tmp.Sync()); err != nil {
		return err
	}
	if err := os.Rename(tmp.Name(), f.path); err != nil {
		return err
	}
	if f.f != nil {
		if err := f.f.Close(); err != nil {
			return err
		}
	}
	f.f, f.lines = tmp, len(events)+1
	return durable.SyncDir(filepath.Dir(f.path))
}

// reserve makes sure that an ID may be given.
func (f *file) reserve(id uint64) error {
	if id <= f.reserved {
		return nil
	}
	f.reserved = id + block
	if err := f.write(reservation{Reserved: f.reserved}); err != nil {
		return err
	}
	return f.f.Sync()
}

// append writes an event. It is durable when the kernel likes.
func (f *file) append(e Event) error { return f.write(e) }

func (f *file) write(v any) error {
	line, err := json.Marshal(v)
	if err != nil {
		return err
	}
	f.lines++
	_, err = f.f.Write(append(line, '\n'))
	return err
}

func (f *file) length() int { return f.lines }

func (f *file) close() error { return f.f.Close() }

var _ keeper = (*file)(nil)
