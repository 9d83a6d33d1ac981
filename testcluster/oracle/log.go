package oracle

import (
	"bufio"
	"bytes"
	"cmp"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
)

// Log is the commit log of one writer. It is not safe for concurrent use, and processes must not share a
// log file.
type Log struct {
	file *os.File
	next int64
	line []byte
}

// OpenLog opens or creates a writer's log for appending. Sequence numbers continue after the highest one in
// the file.
func OpenLog(path string, worker int64) (*Log, error) {
	notes := &Record{rows: map[Key]entry{}}
	if _, err := os.Stat(path); err == nil {
		if err := notes.read(path); err != nil {
			return nil, err
		}
		if err := truncateIncompleteLine(path); err != nil {
			return nil, fmt.Errorf("open record of commits: %w", err)
		}
	}
	f, err := os.OpenFile(path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644)
	if err != nil {
		return nil, fmt.Errorf("open record of commits: %w", err)
	}
	l := &Log{file: f, next: 1}
	for k := range notes.rows {
		l.next = max(l.next, k.Seq+1)
	}
	if len(notes.rows) == 0 {
		_, err = fmt.Fprintf(f, "W %d\n", worker)
	}
	return l, err
}

// truncateIncompleteLine removes any text after the file's last newline. A killed writer may leave such text,
// and the next entry would be joined to it.
func truncateIncompleteLine(path string) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	return os.Truncate(path, int64(bytes.LastIndexByte(text, '\n')+1))
}

// Next returns the sequence number for the next commit. It is higher than every number in the log, including
// those of aborted commits.
func (l *Log) Next() int64 { return l.next }

// Intend records that row seq is about to be committed. The argument now is the time on the caller's clock.
func (l *Log) Intend(seq int64, crc uint32, now int64) error {
	l.next = max(l.next, seq+1)
	return l.writeEntry("I %d %08x %d\n", seq, crc, now)
}

// Committed records that COMMIT returned successfully.
func (l *Log) Committed(seq, now int64) error { return l.writeEntry("C %d %d\n", seq, now) }

// Synced records that lsnode has confirmed commit seq as durable on a quorum.
func (l *Log) Synced(seq, now int64) error { return l.writeEntry("S %d %d\n", seq, now) }

// Aborted records that the transaction was rolled back.
func (l *Log) Aborted(seq int64) error { return l.writeEntry("A %d\n", seq) }

// Discarded records that lsnode reported the commit as lost in a failover. Like an aborted transaction, it must be in
// no replica, but the former primary may have quarantined it.
func (l *Log) Discarded(seq int64) error { return l.writeEntry("D %d\n", seq) }

// Close closes the file.
func (l *Log) Close() error { return l.file.Close() }

func (l *Log) writeEntry(format string, args ...any) error {
	l.line = fmt.Appendf(l.line[:0], format, args...)
	if _, err := l.file.Write(l.line); err != nil {
		return fmt.Errorf("note commit: %w", err)
	}
	return nil
}

// Key identifies a test commit by writer ID and sequence number. It is also the primary key of the row that
// the commit adds to the table "register".
type Key struct {
	Worker, Seq int64
}

// Compare orders keys by worker and then by sequence number.
func (k Key) Compare(other Key) int {
	return cmp.Or(cmp.Compare(k.Worker, other.Worker), cmp.Compare(k.Seq, other.Seq))
}

type state byte

const (
	doubtful  state = 'I'
	committed state = 'C'
	aborted   state = 'A'
)

type entry struct {
	crc                    uint32
	state                  state
	discarded              bool  // the state is aborted because of a failover
	intended, done, synced int64 // times on the writer's clock; 0 if not recorded
}

// Note is the logged history of one row that a writer intended to commit.
type Note struct {
	Key
	CRC       uint32
	Committed bool // COMMIT returned successfully
	// Aborted is set if the transaction was rolled back. If neither Committed nor Aborted is set, the outcome
	// is unknown.
	Aborted bool
	// Discarded is set together with Aborted if the transaction was not rolled back, but lost in a failover.
	Discarded bool
	Intended  int64 // time just before the commit attempt, on the writer's clock
	Done      int64 // time at which COMMIT returned; 0 if not recorded
	Synced    int64 // time at which lsnode confirmed the commit as durable on a quorum; 0 if not confirmed
}

// Record is the combined content of the logs of several writers.
type Record struct {
	rows map[Key]entry
}

// Read parses the logs at paths into one Record.
func Read(paths ...string) (*Record, error) {
	r := &Record{rows: map[Key]entry{}}
	for _, path := range paths {
		if err := r.read(path); err != nil {
			return nil, err
		}
	}
	return r, nil
}

// Committed returns the number of transactions whose COMMIT succeeded.
func (r *Record) Committed() int { return r.count(committed) }

// Held returns the keys of the transactions whose COMMIT succeeded, in no particular order.
func (r *Record) Held() (keys []Key) {
	for k, e := range r.rows {
		if e.state == committed {
			keys = append(keys, k)
		}
	}
	return keys
}

// Doubtful returns the number of transactions whose outcome the writer never learned.
func (r *Record) Doubtful() int { return r.count(doubtful) }

// Notes returns the history of every row, sorted by key.
func (r *Record) Notes() []Note {
	notes := make([]Note, 0, len(r.rows))
	for k, e := range r.rows {
		notes = append(notes, Note{
			Key: k, CRC: e.crc, Committed: e.state == committed, Aborted: e.state == aborted, Discarded: e.discarded,
			Intended: e.intended, Done: e.done, Synced: e.synced,
		})
	}
	slices.SortFunc(notes, func(a, b Note) int { return a.Compare(b.Key) })
	return notes
}

func (r *Record) count(s state) (n int) {
	for _, e := range r.rows {
		if e.state == s {
			n++
		}
	}
	return n
}

// read adds one writer's log to r. It ignores an incomplete last line, which a killed writer may leave.
func (r *Record) read(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return fmt.Errorf("read record of commits: %w", err)
	}
	defer f.Close()
	var worker int64
	in := bufio.NewReader(f)
	for {
		line, err := in.ReadString('\n')
		if err == io.EOF {
			return nil
		} else if err != nil {
			return fmt.Errorf("read record of commits: %w", err)
		}
		if err := r.parseLine(&worker, strings.TrimSuffix(line, "\n")); err != nil {
			return fmt.Errorf("read record of commits %s: %w", path, err)
		}
	}
}

func (r *Record) parseLine(worker *int64, line string) error {
	var seq, now int64
	var crc uint32
	kind, rest, _ := strings.Cut(line, " ")
	switch kind {
	case "W":
		_, err := fmt.Sscanf(rest, "%d", worker)
		return err
	case "I":
		if n, err := fmt.Sscanf(rest, "%d %x %d", &seq, &crc, &now); n < 2 {
			return fmt.Errorf("line %q: %w", line, err)
		}
		r.rows[Key{*worker, seq}] = entry{crc: crc, state: doubtful, intended: now}
		return nil
	case "C", "A", "D", "S":
		if n, err := fmt.Sscanf(rest, "%d %d", &seq, &now); n < 1 {
			return fmt.Errorf("line %q: %w", line, err)
		}
		k := Key{*worker, seq}
		e, ok := r.rows[k]
		switch {
		case ok && kind == "D" && e.state == doubtful:
			e.state, e.discarded = aborted, true
		case ok && kind != "S" && e.state == doubtful:
			e.state, e.done = state(kind[0]), now
		case ok && kind == "S" && e.state == committed:
			e.synced = now
		default:
			return fmt.Errorf("line %q: not after what must come first", line)
		}
		r.rows[k] = e
		return nil
	}
	return fmt.Errorf("line %q: no such note", line)
}
