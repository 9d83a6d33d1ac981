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

	"github.com/lsnode/lsnode/internal/sys/atomicfile"
	"github.com/lsnode/lsnode/internal/sys/durable"
)

// idBlock is the number of event IDs that are reserved on disk at a time, so that they are not reused after
// a crash.
const idBlock = 4096

// fileVersion is the format version of the events file. New event types and fields do not change it. A file
// with a newer version is rejected: the file records which event IDs may already be in use, and misreading that
// could produce duplicate IDs.
const fileVersion = 1

// reservation is a line in the events file that claims event IDs in advance, up to Reserved. After a crash,
// numbering continues above that value, so the IDs of events that never reached the disk are not reused.
//
// The first line of the file is always a reservation and carries the format version. A missing version means 1.
type reservation struct {
	Version  int    `json:"version,omitempty"`
	Reserved uint64 `json:"reserved"`
}

// file is DATA-DIR/events.jsonl. Each line is JSON: either an event, or a reservation of a range of event
// IDs. IDs are reserved durably well before they are assigned, so that they are not reused after a crash.
type file struct {
	path string
	f    *os.File
	// reserved is the highest event ID that the file records as possibly assigned. After a restart, IDs
	// continue above it, so that they are not reused.
	reserved uint64
	lines    int // number of lines in the file
}

// load returns the events in a file and the highest ID that may have been assigned. It skips invalid lines,
// such as a partly written last line. A missing file has no events.
func load(path string) (events []Event, reserved uint64, err error) {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, 0, nil
	}
	if err != nil {
		return nil, 0, err
	}
	defer f.Close()
	return parse(f)
}

// parse reads an open events file and returns its events. The file also reserves event IDs in advance, so parse
// returns the highest ID that is used or reserved. It skips invalid lines and events whose IDs do not increase.
// A newer format version is an error.
func parse(in io.Reader) (events []Event, reserved uint64, err error) {
	lines := bufio.NewReaderSize(in, maxEvent)
	last := uint64(0)
	for {
		line, err := lines.ReadSlice('\n')
		if err == io.EOF {
			return events, max(reserved, last), nil // ignore an unterminated last line, which is a torn write
		}
		if errors.Is(err, bufio.ErrBufferFull) {
			continue // too long to be a valid line
		}
		if err != nil {
			return nil, 0, err
		}
		var head struct {
			Version int `json:"version"`
		}
		if json.Unmarshal(line, &head) == nil && head.Version > fileVersion {
			return nil, 0, fmt.Errorf("format version %d is not supported (expected %d); "+
				"a newer lsnode wrote the file, so upgrade this node",
				head.Version, fileVersion)
		}
		var r reservation
		if json.Unmarshal(line, &r) == nil && r.Reserved != 0 {
			if r.Reserved < 1<<62 { // ignore a larger value, which is corrupt and would exhaust the event IDs
				reserved = max(reserved, r.Reserved)
			}
			continue
		}
		if e, err := Decode(line); err == nil && e.ID > last && e.ID < 1<<62 {
			events, last = append(events, e), e.ID
		}
	}
}

// rewrite atomically and durably replaces the file with one that holds the given events. The new file also
// stores an upper bound on event IDs, so that IDs are not reused after a restart.
func (f *file) rewrite(events []Event) error {
	err := atomicfile.Write(f.path, 0o600, func(tmp *os.File) error {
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
		return errors.Join(out.Flush(), tmp.Sync())
	})
	if err != nil {
		return fmt.Errorf("rewrite %s: %w", f.path, err)
	}
	next, err := os.OpenFile(f.path, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	_ = f.f.Close() // nil, or the replaced file
	f.f, f.lines = next, len(events)+1
	return durable.SyncDir(filepath.Dir(f.path))
}

// reserve durably records that event IDs up to id may have been assigned, so that they are not reused after a
// restart. If the file does not cover id yet, reserve records all IDs up to id+idBlock and fsyncs the file.
func (f *file) reserve(id uint64) error {
	if id <= f.reserved {
		return nil
	}
	f.reserved = id + idBlock
	if err := f.write(reservation{Reserved: f.reserved}); err != nil {
		return err
	}
	return f.f.Sync()
}

// append writes an event without an fsync.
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

var _ storage = (*file)(nil)
