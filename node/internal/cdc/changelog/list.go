package changelog

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/durable"
	"github.com/lsnode/lsnode/walstream/notify"
)

// The list is files of entries, each with its length, its check sum and its kind before it:
//
//	length (4)  CRC-32C of the rest (4)  kind (1)  data
//
// A transaction is a head, one or several parts with its events, and its end. What is behind the last whole one is
// cut off at the next start.
const (
	entryMark  = 'P' // the list stands at a position; also first in each file
	entryAnew  = 'A' // the list begins anew at one: readers have to read all rows
	entryHead  = 'T' // a transaction begins
	entryPart  = 'E' // events of it, one in a line
	entryEnd   = 'Z' // it is whole
	entrySize  = 9
	maxEntry   = 64 << 20
	partBytes  = 256 << 10
	fileBytes  = 16 << 20
	listSuffix = ".changes"
)

// head is the data of a mark, of a beginning and of a transaction's head.
type head struct {
	Version int                `json:"version,omitempty"` // of the list, in the first entry of a file
	Pre     walstream.Position `json:"pre"`               // before the transaction
	Post    walstream.Position `json:"post"`              // after it, and where a mark or a beginning is
	Time    int64              `json:"time,omitempty"`    // in milliseconds
	Merged  bool               `json:"merged,omitempty"`  // other nodes have several transactions in its place
	Reason  string             `json:"reason,omitempty"`  // why the list begins anew
}

// listVersion is the version of the files.
const listVersion = 1

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// list is the list on disk. One goroutine writes, any number read.
type list struct {
	dir  string
	file *os.File // the last one
	buf  []byte   // what is to be written to it
	size int64    // of the last file, with what is not whole and buf
	at   walstream.Position

	mu     sync.Mutex
	files  []*listFile        // oldest first, never empty; guarded by mu
	stands walstream.Position // at, for readers; guarded by mu
	more   notify.Notifier    // notified when the list grows
}

// listFile is one file of the list.
type listFile struct {
	no    uint64
	first walstream.Position // where the list stood when it began
	size  int64              // of what is whole; guarded by list.mu
	made  time.Time
}

func (l *list) path(no uint64) string {
	return filepath.Join(l.dir, fmt.Sprintf("%016x", no)+listSuffix)
}

// openList opens the list of a directory; io.EOF: there is none.
func openList(dir string) (_ *list, err error) {
	l := &list{dir: dir}
	names, err := filepath.Glob(filepath.Join(dir, "*"+listSuffix))
	if err != nil {
		return nil, err
	}
	slices.Sort(names)
	for _, name := range names {
		f := &listFile{}
		if _, err := fmt.Sscanf(filepath.Base(name), "%x", &f.no); err != nil {
			return nil, fmt.Errorf("open list of changes: %s is none of its files", name)
		}
		if err := l.look(f); errors.Is(err, io.EOF) && f.size < entrySize { // a crash left it so
			if err := os.Remove(name); err != nil {
				return nil, err
			}
			continue
		} else if err != nil {
			return nil, fmt.Errorf("open list of changes: %s: %w", name, err)
		}
		l.files = append(l.files, f)
	}
	if len(l.files) == 0 {
		return nil, io.EOF
	}
	return l, l.recover()
}

// look reads where a file begins.
func (l *list) look(f *listFile) error {
	file, err := os.Open(l.path(f.no))
	if err != nil {
		return err
	}
	defer file.Close() // only read from
	st, err := file.Stat()
	if err != nil {
		return err
	}
	f.size, f.made = st.Size(), st.ModTime()
	kind, data, err := readEntry(file, 0, f.size)
	if err != nil {
		return err
	}
	var h head
	if err := json.Unmarshal(data, &h); err != nil || kind != entryMark && kind != entryAnew {
		return errListDamaged
	}
	if h.Version > listVersion {
		return fmt.Errorf("its version is %d, this program knows %d: a later lsnode wrote it, upgrade this one", h.Version,
			listVersion)
	}
	f.first = h.Post
	return nil
}

var errListDamaged = errors.New("the list of changes is damaged")

// recover cuts off what is not whole at the end of the last file.
func (l *list) recover() error {
	last := l.files[len(l.files)-1]
	file, err := os.OpenFile(l.path(last.no), os.O_RDWR, 0)
	if err != nil {
		return fmt.Errorf("open list of changes: %w", err)
	}
	whole, open := int64(0), walstream.Position{}
	for off := int64(0); ; {
		kind, data, err := readEntry(file, off, last.size)
		if err != nil {
			break // torn, or the end
		}
		off += entrySize + int64(len(data))
		var h head
		if kind == entryMark || kind == entryAnew || kind == entryHead {
			if err := json.Unmarshal(data, &h); err != nil {
				break
			}
			open = h.Post
		}
		if kind != entryHead && kind != entryPart {
			whole, l.at = off, open
		}
	}
	if err := file.Truncate(whole); err != nil {
		return errors.Join(fmt.Errorf("cut the end of the list of changes: %w", err), file.Close())
	}
	last.size, l.size, l.file, l.stands = whole, whole, file, l.at
	return nil
}

// readEntry reads an entry of a file that is whole up to size. io.EOF: there is none.
func readEntry(f io.ReaderAt, off, size int64) (kind byte, data []byte, err error) {
	var top [entrySize]byte
	if off+entrySize > size {
		return 0, nil, io.EOF
	}
	if _, err := f.ReadAt(top[:], off); err != nil {
		return 0, nil, err
	}
	n := binary.BigEndian.Uint32(top[:])
	if n > maxEntry || off+entrySize+int64(n) > size {
		return 0, nil, fmt.Errorf("%w: an entry of %d bytes at %d of %d", errListDamaged, n, off, size)
	}
	data = make([]byte, n)
	if _, err := f.ReadAt(data, off+entrySize); err != nil {
		return 0, nil, err
	}
	if crc32.Update(crc32.Checksum(top[8:], castagnoli), castagnoli, data) != binary.BigEndian.Uint32(top[4:]) {
		return 0, nil, fmt.Errorf("%w: the check sum of the entry at %d differs", errListDamaged, off)
	}
	return top[8], data, nil
}

// appendEntry appends an entry with what comes before it.
func appendEntry(b []byte, kind byte, data []byte) []byte {
	from := len(b)
	b = binary.BigEndian.AppendUint32(b, uint32(len(data)))
	b = append(append(b, 0, 0, 0, 0, kind), data...)
	binary.BigEndian.PutUint32(b[from+4:], crc32.Checksum(b[from+8:], castagnoli))
	return b
}

// add writes an entry, which counts once commit is called.
func (l *list) add(kind byte, data []byte) error {
	if len(data) > maxEntry {
		return fmt.Errorf("write list of changes: %w: an event of %d bytes", errLarge, len(data))
	}
	from := len(l.buf)
	l.buf = appendEntry(l.buf, kind, data)
	l.size += int64(len(l.buf) - from)
	if len(l.buf) > partBytes {
		return l.flush()
	}
	return nil
}

// errLarge says that a transaction has changed too much.
var errLarge = errors.New("too much has changed at once")

func (l *list) addHead(kind byte, h head) error {
	data, err := json.Marshal(h)
	if err != nil {
		return err
	}
	return l.add(kind, data)
}

// flush hands to the kernel what was added.
func (l *list) flush() error {
	if len(l.buf) == 0 {
		return nil
	}
	if l.file == nil {
		return os.ErrClosed
	}
	_, err := l.file.WriteAt(l.buf, l.size-int64(len(l.buf)))
	l.buf = l.buf[:0]
	if err != nil {
		return fmt.Errorf("write list of changes: %w", err)
	}
	return nil
}

// commit makes everything that was added part of the list, which stands at a position then.
func (l *list) commit(at walstream.Position) error {
	if err := l.flush(); err != nil {
		return err
	}
	l.at = at
	l.mu.Lock()
	defer l.mu.Unlock()
	l.files[len(l.files)-1].size, l.stands = l.size, at
	l.more.Notify()
	return nil
}

// undo forgets what was added since commit.
func (l *list) undo() error {
	l.buf, l.size = l.buf[:0], l.files[len(l.files)-1].size
	return l.file.Truncate(l.size)
}

// mark notes where the list stands, if transactions without an event were the last ones.
func (l *list) mark(at walstream.Position) error {
	if at == l.at {
		return nil
	}
	if err := l.addHead(entryMark, head{Post: at}); err != nil {
		return err
	}
	return l.commit(at)
}

// sync makes the list durable.
func (l *list) sync() error {
	if err := l.file.Sync(); err != nil {
		return fmt.Errorf("make the list of changes durable: %w", err)
	}
	return nil
}

// turn begins a new file: with a mark, or, if there is a reason, with a beginning. What was added and not committed is
// forgotten.
func (l *list) turn(at walstream.Position, reason string) (err error) {
	next := &listFile{no: 1, first: at, made: time.Now()}
	if len(l.files) > 0 {
		next.no = l.files[len(l.files)-1].no + 1
		if err := errors.Join(l.undo(), l.sync()); err != nil {
			return err
		}
	}
	kind := byte(entryMark)
	if reason != "" {
		kind = entryAnew
	}
	data, err := json.Marshal(head{Version: listVersion, Post: at, Reason: reason})
	if err != nil {
		return err
	}
	first := appendEntry(nil, kind, data)
	next.size = int64(len(first))
	file, err := os.OpenFile(l.path(next.no), os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return fmt.Errorf("begin a file of the list of changes: %w", err)
	}
	if _, err = file.Write(first); err == nil {
		err = errors.Join(file.Sync(), durable.SyncDir(l.dir))
	}
	if err != nil {
		return errors.Join(fmt.Errorf("begin a file of the list of changes: %w", err), file.Close(), os.Remove(file.Name()))
	}
	if l.file != nil {
		_ = l.file.Close() // it is durable
	}
	l.file, l.size, l.at = file, next.size, at
	l.mu.Lock()
	defer l.mu.Unlock()
	l.files, l.stands = append(l.files, next), at
	l.more.Notify()
	return nil
}

// trim removes the oldest files while the list is too long or they are too old.
func (l *list) trim(bytes int64, age time.Duration) error {
	l.mu.Lock()
	total := int64(0)
	for _, f := range l.files {
		total += f.size
	}
	var gone []*listFile
	for len(l.files) > 1 && (total > bytes || time.Since(l.files[1].made) > age) {
		total -= l.files[0].size
		gone = append(gone, l.files[0])
		l.files = l.files[1:]
	}
	l.mu.Unlock()
	for _, f := range gone {
		if err := os.Remove(l.path(f.no)); err != nil {
			return fmt.Errorf("shorten the list of changes: %w", err)
		}
	}
	return nil
}

// grown returns a channel that is closed when there is more.
func (l *list) grown() <-chan struct{} {
	return l.more.Next()
}

func (l *list) close() error {
	if l == nil || l.file == nil {
		return nil
	}
	return errors.Join(l.flush(), l.file.Close())
}
