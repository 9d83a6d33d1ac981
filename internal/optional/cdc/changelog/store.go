package changelog

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/lsnode/lsnode/internal/sys/durable"
	"github.com/lsnode/lsnode/internal/sys/notify"
	"github.com/lsnode/lsnode/internal/sys/space"
	"github.com/lsnode/lsnode/walstream"
)

// The change log is a sequence of segment files. Each holds entries in this format, with sizes in bytes:
//
//	length (4) | CRC-32C of kind and data (4) | kind (1) | data
//
// A transaction normally consists of an entryHead, one or more entryParts with its events, and an entryEnd.
// Recovery truncates an incomplete transaction at the end of the last segment.
//
// Some transactions, such as VACUUM, move rows to lower rowids. A client that is copying a table in rowid order
// could miss those rows, so an entryHead must list the moves. The first entryHead is written before the moves
// are known, so a second one follows the events. A transaction without events needs only one:
//
//	entryHead entryPart... entryHead entryEnd    events and moved rows
//	entryHead entryEnd                           moved rows only
const (
	entryMark = 'P' // Records a position that has no events. Every segment starts with this entry or an entryReset.
	// entryReset marks a point where some row changes may have gone unrecorded. A client cannot stay in sync
	// across it, and must receive all rows again.
	entryReset      = 'A'
	entryHead       = 'T' // start of a transaction
	entryPart       = 'E' // events of the transaction, one per line
	entryEnd        = 'Z' // end of the transaction
	entryHeaderSize = 9
	maxEntry        = 64 << 20
	partBytes       = 256 << 10
	segmentBytes    = 16 << 20
	segmentSuffix   = ".changes"
)

// head is the JSON payload of three kinds of change log entry: entryHead, entryMark and entryReset.
type head struct {
	Version int                `json:"version,omitempty"` // format version, set in the first entry of a segment
	Pre     walstream.Position `json:"pre"`               // position before the transaction
	// Post is the position after the transaction. In an entryMark or entryReset, which has no transaction, it
	// is the database position from which the change log continues.
	Post walstream.Position `json:"post"`
	// Commit time of the transaction or, in a segment's first entry, the segment's creation time. In Unix
	// milliseconds.
	Time int64 `json:"time,omitempty"`
	// Merged is set if this entry combines several transactions. That happens when this node no longer has the
	// individual transactions and can only compute their net effect. Other nodes may have recorded them
	// separately, so a client cannot rely on finding the same events there.
	Merged bool   `json:"merged,omitempty"`
	Reason string `json:"reason,omitempty"` // why the change log was reset

	// TracksMoves reports whether the Moves field can be trusted. Older lsnode versions set neither field, so
	// an empty Moves in their entries does not prove that all rows kept their rowids.
	TracksMoves bool `json:"tracks_moves,omitempty"`
	// Moves summarizes, per table, the rows that got lower rowids but kept their values, as can happen in a
	// VACUUM. A client that is copying a table in rowid order could miss those rows.
	//
	// A transaction can have two entryHeads. Moves is known only at the transaction's end, so it is set only in
	// the entryHead directly before the entryEnd.
	Moves []move `json:"moves,omitempty"`
}

// formatVersion is the version of the segment format.
const formatVersion = 1

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// store is the change log on disk. One goroutine writes, and any number may read.
//
// The writer appends entries with add and publishes them with commit, or discards them with rollback.
// Readers see only committed entries. Committing does not sync: the transactions are already durable on a
// quorum, so lost entries can be regenerated.
type store struct {
	dir  string
	file *os.File // the last segment, open for writing
	buf  []byte   // entries not yet written to file
	size int64    // size of the last segment, including uncommitted entries and buf
	at   walstream.Position
	// oldest is roughly when the first transaction was written to the current segment file. It is zero if that
	// file has no transaction yet.
	oldest time.Time

	mu sync.Mutex
	// segments lists the files of the change log, oldest first. It is empty only in a new store, before the
	// first call to rotate. Guarded by mu.
	segments  []*segment
	published walstream.Position // The position at the end of the change log, for readers; guarded by mu.
	more      notify.Notifier    // Notified when entries are committed or a new segment starts.
}

// segment describes one file of the change log.
type segment struct {
	no      uint64
	first   walstream.Position // position at the start of the segment
	size    int64              // committed size; guarded by store.mu
	created time.Time
}

func (l *store) path(no uint64) string {
	return filepath.Join(l.dir, fmt.Sprintf("%016x", no)+segmentSuffix)
}

// openStore opens the change log in dir. It returns io.EOF if there is none.
func openStore(dir string) (_ *store, err error) {
	l := &store{dir: dir}
	names, err := fs.Glob(os.DirFS(dir), "*"+segmentSuffix)
	if err != nil {
		return nil, err
	}
	slices.Sort(names)
	for _, name := range names {
		name = filepath.Join(dir, name)
		f := &segment{}
		if _, err := fmt.Sscanf(filepath.Base(name), "%x", &f.no); err != nil {
			return nil, fmt.Errorf("open change log: unexpected file %s", name)
		}
		// Remove a segment file that is too short for even one entry. A crash interrupted its creation.
		if err := l.readSegmentHeader(f); errors.Is(err, io.EOF) && f.size < entryHeaderSize {
			if err := os.Remove(name); err != nil {
				return nil, err
			}
			continue
		} else if err != nil {
			return nil, fmt.Errorf("open change log: %s: %w", name, err)
		}
		l.segments = append(l.segments, f)
	}
	if len(l.segments) == 0 {
		return nil, io.EOF
	}
	return l, l.recover()
}

// readSegmentHeader fills in f from the file's metadata and first entry.
func (l *store) readSegmentHeader(f *segment) error {
	file, err := os.Open(l.path(f.no))
	if err != nil {
		return err
	}
	defer file.Close() // The file is only read, so a Close error is irrelevant.
	st, err := file.Stat()
	if err != nil {
		return err
	}
	f.size, f.created = st.Size(), st.ModTime()
	kind, data, err := readEntry(file, 0, f.size)
	if err != nil {
		return err
	}
	var h head
	if err := json.Unmarshal(data, &h); err != nil || kind != entryMark && kind != entryReset {
		return errCorrupt
	}
	if h.Version > formatVersion {
		return fmt.Errorf("found version %d, this binary supports %d; a newer lsnode wrote it, so upgrade this node", h.Version,
			formatVersion)
	}
	if f.first = h.Post; h.Time != 0 {
		f.created = time.UnixMilli(h.Time)
	}
	return nil
}

var errCorrupt = errors.New("the change log is damaged")

// recover opens the last segment for writing. It truncates any incomplete transaction or damaged entry from the
// end of that segment.
func (l *store) recover() error {
	last := l.segments[len(l.segments)-1]
	file, err := os.OpenFile(l.path(last.no), os.O_RDWR, 0)
	if err != nil {
		return fmt.Errorf("open change log: %w", err)
	}
	validSize, open := int64(0), walstream.Position{}
	for off := int64(0); ; {
		kind, data, err := readEntry(file, off, last.size)
		if err != nil {
			break // torn entry or end of file
		}
		off += entryHeaderSize + int64(len(data))
		var h head
		if kind == entryMark || kind == entryReset || kind == entryHead {
			if err := json.Unmarshal(data, &h); err != nil {
				break
			}
			if open = h.Post; kind == entryHead && l.oldest.IsZero() {
				l.oldest = time.UnixMilli(h.Time)
			}
		}
		if kind != entryHead && kind != entryPart {
			validSize, l.at = off, open
		}
	}
	if err := file.Truncate(validSize); err != nil {
		return errors.Join(fmt.Errorf("truncate change log: %w", err), file.Close())
	}
	last.size, l.size, l.file, l.published = validSize, validSize, file, l.at
	return nil
}

// readEntry reads and verifies the entry at off in a file whose valid length is size. It returns io.EOF if
// no entry header fits there.
func readEntry(f io.ReaderAt, off, size int64) (kind byte, data []byte, err error) {
	var top [entryHeaderSize]byte
	if off+entryHeaderSize > size {
		return 0, nil, io.EOF
	}
	if _, err := f.ReadAt(top[:], off); err != nil {
		return 0, nil, err
	}
	n := binary.BigEndian.Uint32(top[:])
	if n > maxEntry || off+entryHeaderSize+int64(n) > size {
		return 0, nil, fmt.Errorf("%w: an entry of %d bytes at %d of %d", errCorrupt, n, off, size)
	}
	data = make([]byte, n)
	if _, err := f.ReadAt(data, off+entryHeaderSize); err != nil {
		return 0, nil, err
	}
	if crc32.Update(crc32.Checksum(top[8:], castagnoli), castagnoli, data) != binary.BigEndian.Uint32(top[4:]) {
		return 0, nil, fmt.Errorf("%w: checksum mismatch in the entry at offset %d", errCorrupt, off)
	}
	return top[8], data, nil
}

// appendEntry appends an entry, with its length, checksum and kind, to b.
func appendEntry(b []byte, kind byte, data []byte) []byte {
	from := len(b)
	b = binary.BigEndian.AppendUint32(b, uint32(len(data)))
	b = append(append(b, 0, 0, 0, 0, kind), data...)
	binary.BigEndian.PutUint32(b[from+4:], crc32.Checksum(b[from+8:], castagnoli))
	return b
}

// add appends an entry, which stays invisible to readers until commit.
func (l *store) add(kind byte, data []byte) error {
	if len(data) > maxEntry {
		return fmt.Errorf("write change log: %w: an event of %d bytes", errLarge, len(data))
	}
	from := len(l.buf)
	l.buf = appendEntry(l.buf, kind, data)
	l.size += int64(len(l.buf) - from)
	if len(l.buf) > partBytes {
		return l.flush()
	}
	return nil
}

// errLarge means that an event or a transaction exceeds a size limit.
var errLarge = errors.New("the change is too large")

func (l *store) addHead(kind byte, h head) error {
	data, err := json.Marshal(h)
	if err != nil {
		return err
	}
	if kind == entryHead && l.oldest.IsZero() {
		l.oldest = time.Now()
	}
	return l.add(kind, data)
}

// flush writes the buffered entries to the file without syncing.
func (l *store) flush() error {
	if len(l.buf) == 0 {
		return nil
	}
	if l.file == nil {
		return os.ErrClosed
	}
	_, err := l.file.WriteAt(l.buf, l.size-int64(len(l.buf)))
	l.buf = l.buf[:0]
	if err != nil {
		return fmt.Errorf("write change log: %w", err)
	}
	return nil
}

// commit makes the added entries visible to readers and advances the change log to the given position.
func (l *store) commit(at walstream.Position) error {
	if err := l.flush(); err != nil {
		return err
	}
	l.at = at
	l.mu.Lock()
	defer l.mu.Unlock()
	l.segments[len(l.segments)-1].size, l.published = l.size, at
	l.more.Notify()
	return nil
}

// rollback discards the entries added since the last commit.
func (l *store) rollback() error {
	l.buf, l.size = l.buf[:0], l.segments[len(l.segments)-1].size
	return l.file.Truncate(l.size)
}

// The mark method appends an entry that advances the change log to the given position without any events.
// Transactions that change no rows usually write no entry, so the change log's position would otherwise lag
// behind the database's.
func (l *store) mark(at walstream.Position) error {
	if at == l.at {
		return nil
	}
	if err := l.addHead(entryMark, head{Post: at, TracksMoves: true}); err != nil {
		return err
	}
	return l.commit(at)
}

// sync flushes the last segment to stable storage.
func (l *store) sync() error {
	if err := l.file.Sync(); err != nil {
		return fmt.Errorf("sync change log: %w", err)
	}
	return nil
}

// rotate starts a new segment file at the given position, after discarding any partly written transaction. A
// non-empty reason marks a break in the change log: clients that reach the new segment must start over with all
// rows.
func (l *store) rotate(at walstream.Position, reason string) (err error) {
	next := &segment{no: 1, first: at, created: time.Now()}
	if len(l.segments) > 0 {
		next.no = l.segments[len(l.segments)-1].no + 1
		if err := errors.Join(l.rollback(), l.sync()); err != nil {
			return err
		}
	}
	kind := byte(entryMark)
	if reason != "" {
		kind = entryReset
	}
	data, err := json.Marshal(head{Version: formatVersion, Post: at, Time: next.created.UnixMilli(), Reason: reason,
		TracksMoves: true})
	if err != nil {
		return err
	}
	first := appendEntry(nil, kind, data)
	next.size = int64(len(first))
	file, err := os.OpenFile(l.path(next.no), os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return fmt.Errorf("create change log file: %w", err)
	}
	if _, err = file.Write(first); err == nil {
		err = errors.Join(file.Sync(), durable.SyncDir(l.dir))
	}
	if err != nil {
		return errors.Join(fmt.Errorf("create change log file: %w", err), file.Close(), os.Remove(file.Name()))
	}
	if l.file != nil {
		_ = l.file.Close() // The file was synced above, so a Close error is irrelevant.
	}
	l.file, l.size, l.at, l.oldest = file, next.size, at, time.Time{}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.segments, l.published = append(l.segments, next), at
	l.more.Notify()
	return nil
}

// expire deletes the oldest part of the change log to meet the size and age limits. It must not be called while
// a transaction is partly written.
//
// The log is deleted one file at a time, and the current file is never deleted. On a quiet database, old
// changes could stay in that file forever. expire therefore starts a new file once the current one holds a
// change older than 1/8 of the age limit. No change is then retained for much more than 9/8 of the limit.
// Little free space lowers the size limit, and also starts a new file early.
func (l *store) expire(bytes int64, age time.Duration) error {
	if err := l.trim(bytes, age); err != nil || l.oldest.IsZero() {
		return err
	}
	if time.Since(l.oldest) <= age/8 && (l.size <= space.MinSegment || l.size <= space.Segment(l.dir, segmentBytes)) {
		return nil
	}
	return l.rotate(l.at, "")
}

// trim removes the oldest segments while the change log exceeds the size or age limit. It never removes the
// last segment.
func (l *store) trim(bytes int64, age time.Duration) error {
	l.mu.Lock()
	total := int64(0)
	for _, f := range l.segments {
		total += f.size
	}
	if len(l.segments) > 1 {
		bytes = space.Limit(l.dir, total, bytes)
	}
	var gone []*segment
	for len(l.segments) > 1 && (total > bytes || time.Since(l.segments[1].created) > age) {
		total -= l.segments[0].size
		gone = append(gone, l.segments[0])
		l.segments = l.segments[1:]
	}
	l.mu.Unlock()
	for _, f := range gone {
		if err := os.Remove(l.path(f.no)); err != nil {
			return fmt.Errorf("trim change log: %w", err)
		}
	}
	return nil
}

// grown returns a channel that is closed at the next commit or rotation.
func (l *store) grown() <-chan struct{} {
	return l.more.Next()
}

func (l *store) close() error {
	if l == nil || l.file == nil {
		return nil
	}
	return errors.Join(l.flush(), l.file.Close())
}
