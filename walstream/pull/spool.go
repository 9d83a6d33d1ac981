package pull

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/internal/sys/durable"
	"github.com/lsnode/lsnode/internal/sys/space"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/internal/wire"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// Spool stores the database pages that [Client.Repair] has received, in a dedicated directory. The repair can
// then resume after a broken connection, with another node or in a new process. A Spool does not fsync its
// files: pages damaged by a crash are detected by checksum and fetched again.
//
// The directory contains three files:
//
//   - "meta" holds the database name and page size.
//   - "pages" is a sparse file with page n at offset (n-1) × page size.
//   - "sums" holds an 8-byte checksum for each page, or 0 if the page is absent.
//
// A Spool is not safe for concurrent use by goroutines or processes.
type Spool struct {
	dir      string
	database string
	pageSize uint32 // page size in bytes; 0 until it is learned from the server or the meta file
	pages    *os.File
	sums     *os.File

	// blocks holds the checksums of the stored pages, in groups of blockPages. It is a map so that a very high
	// page number from a peer allocates only one group.
	blocks map[uint32]*sumBlock
	count  int // number of pages stored

	// The next three fields are the write buffer, which holds consecutive pages until flush writes them: the
	// number of the first page, the page contents and the page checksums.
	first   uint32
	run     []byte
	runSums []walstream.Checksum

	outFrom, outTo int64 // Byte range of the pages file that is written but not yet submitted for writeback.
}

const (
	blockPages    = 4096
	spoolRun      = 256 << 10 // maximum bytes of consecutive pages per write
	writeOutBytes = 16 << 20
)

// sumBlock holds the checksums of blockPages pages. 0 means that the page is absent.
type sumBlock [blockPages]walstream.Checksum

const (
	spoolMeta  = "meta"
	spoolPages = "pages"
	spoolSums  = "sums"
	spoolMagic = "lsnode spool 1\n"
)

// OpenSpool opens the [Spool] in dir, creating the directory if necessary. It verifies the pages that an
// earlier run left there. It keeps the intact pages of the given database and discards the rest.
func OpenSpool(dir, database string) (_ *Spool, err error) {
	if !walstream.ValidName(database) {
		return nil, fmt.Errorf("open spool: database name %q is not valid", database)
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("open spool: %w", err)
	}
	s := &Spool{dir: dir, database: database, blocks: map[uint32]*sumBlock{}}
	defer func() {
		if err != nil {
			err = errors.Join(fmt.Errorf("open spool %s: %w", dir, err), s.Close())
		}
	}()
	if s.pages, err = os.OpenFile(filepath.Join(dir, spoolPages), os.O_RDWR|os.O_CREATE, 0o600); err != nil {
		return nil, err
	}
	if s.sums, err = os.OpenFile(filepath.Join(dir, spoolSums), os.O_RDWR|os.O_CREATE, 0o600); err != nil {
		return nil, err
	}
	size, ok := s.readMeta()
	if !ok {
		return s, s.reset(0)
	}
	s.pageSize = size
	return s, s.load()
}

// Held returns how many pages the spool holds.
func (s *Spool) Held() int { return s.count }

// Close closes the files but leaves them on disk for a later repair. It is idempotent.
func (s *Spool) Close() error {
	var err error
	if s.pages != nil {
		err = s.pages.Close()
	}
	if s.sums != nil {
		err = errors.Join(err, s.sums.Close())
	}
	s.pages, s.sums, s.run = nil, nil, nil
	return err
}

// File returns the path of the file that holds the received pages, with page n at offset (n-1) × page size.
// After all pages have been fetched for a new replica, the file contains the whole database, possibly followed
// by stale pages. The file is not synced to disk.
func (s *Spool) File() string { return filepath.Join(s.dir, spoolPages) }

// SumsInto resets table to a database of pageCount pages and fills in the checksums of the spooled pages.
func (s *Spool) SumsInto(table *pagesum.Table, pageCount uint32) {
	table.Reset()
	table.Resize(pageCount)
	for n, b := range s.blocks {
		for i, sum := range b {
			if no := n*blockPages + uint32(i) + 1; sum != 0 && no <= pageCount {
				table.Set(no, sum)
			}
		}
	}
}

// Remove closes the spool and deletes its files and directory. All iterations over its pages must have
// finished.
func (s *Spool) Remove() error {
	err := s.Close()
	for _, name := range []string{spoolMeta, spoolPages, spoolSums} {
		if rerr := os.Remove(filepath.Join(s.dir, name)); rerr != nil && !errors.Is(rerr, os.ErrNotExist) {
			err = errors.Join(err, rerr)
		}
	}
	return errors.Join(err, os.Remove(s.dir))
}

// readMeta returns the stored page size, or false if the meta file is missing, invalid or for another
// database.
func (s *Spool) readMeta() (uint32, bool) {
	b, err := os.ReadFile(filepath.Join(s.dir, spoolMeta))
	if err != nil || len(b) < 4 || len(b) > 256 || wire.CRC(b[:len(b)-4]) != binary.BigEndian.Uint32(b[len(b)-4:]) {
		return 0, false
	}
	r := &wire.Reader{B: b[:len(b)-4]}
	magic := string(r.Next(len(spoolMagic)))
	database, size := r.Database(), r.U32()
	ok := r.End() == nil && magic == spoolMagic && database == s.database && sqlitefile.ValidPageSize(size)
	return size, ok
}

// reset empties the spool and sets its page size. 0 means that the size is not known yet.
func (s *Spool) reset(pageSize uint32) error {
	meta := filepath.Join(s.dir, spoolMeta)
	if err := os.Remove(meta); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	s.blocks, s.count, s.pageSize = map[uint32]*sumBlock{}, 0, pageSize
	s.run, s.runSums, s.outFrom, s.outTo = nil, nil, 0, 0
	if err := errors.Join(truncateIfNonEmpty(s.pages), truncateIfNonEmpty(s.sums)); err != nil {
		return err
	}
	if pageSize == 0 {
		return nil
	}
	b := wire.AppendName([]byte(spoolMagic), s.database)
	b = binary.BigEndian.AppendUint32(b, pageSize)
	b = binary.BigEndian.AppendUint32(b, wire.CRC(b))
	return os.WriteFile(meta, b, 0o600)
}

// truncateIfNonEmpty truncates f unless it is already empty. Truncating even an empty file has a cost on ext4:
// data written afterwards is flushed to disk on close (auto_da_alloc), even if the file is removed right away.
func truncateIfNonEmpty(f *os.File) error {
	info, err := f.Stat()
	if err != nil || info.Size() == 0 {
		return err
	}
	return f.Truncate(0)
}

// load verifies the pages that an earlier download left in the spool directory, using the checksums in the
// "sums" file. That file is sparse, and load skips its holes, so the cost is proportional to the data present.
func (s *Spool) load() error {
	buf := make([]byte, blockPages*8)
	page := make([]byte, s.pageSize)
	for off := int64(0); ; off += int64(len(buf)) {
		at, err := unix.Seek(int(s.sums.Fd()), off, unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) {
			return nil // no more data in the file
		}
		if err != nil {
			return fmt.Errorf("read sums: %w", err)
		}
		off = at - at%int64(len(buf))
		n, err := s.sums.ReadAt(buf, off)
		if err != nil && err != io.EOF {
			return fmt.Errorf("read sums: %w", err)
		}
		if err := s.loadBlock(uint64(off)/8, buf[:n-n%8], page); err != nil {
			return err
		}
	}
}

// loadBlock checks pages that an interrupted transfer left on disk, and marks the intact ones as received.
//
// sums holds 8-byte checksums of consecutive pages, beginning at the given zero-based page index. The last
// argument is a scratch buffer.
func (s *Spool) loadBlock(first uint64, sums, page []byte) error {
	for i := 0; i < len(sums); i += 8 {
		sum := walstream.Checksum(binary.BigEndian.Uint64(sums[i:]))
		no := first + uint64(i)/8 + 1
		if sum == 0 || no > pagesum.MaxPages {
			continue
		}
		_, err := s.pages.ReadAt(page, int64(no-1)*int64(s.pageSize))
		if err != nil && err != io.EOF {
			return fmt.Errorf("read page %d: %w", no, err)
		}
		if err == nil && pagesum.Page(uint32(no), page) == sum {
			s.setSum(uint32(no), sum)
		}
	}
	return nil
}

// put buffers a page, so that consecutive pages are written together. The page counts as received only once it
// has been written.
func (s *Spool) put(no uint32, data []byte) error {
	if len(s.run) > 0 && (no != s.first+uint32(len(s.runSums)) || len(s.run)+len(data) > spoolRun) {
		if err := s.flush(); err != nil {
			return err
		}
	}
	if len(s.run) == 0 {
		s.first = no
	}
	s.run = append(s.run, data...)
	s.runSums = append(s.runSums, pagesum.Page(no, data))
	return nil
}

// flush writes the buffered pages to disk. If it fails, those pages count as never received. That holds even if
// the spool had older versions of them, because a partial write may have damaged those versions.
func (s *Spool) flush() error {
	if len(s.run) == 0 {
		return nil
	}
	run, sums := s.run, s.runSums
	s.run, s.runSums = s.run[:0], s.runSums[:0]
	if err := space.CheckWrite(s.pages, int64(len(run))); err != nil {
		return err
	}
	encoded := make([]byte, 0, len(sums)*8)
	for i, sum := range sums {
		s.setSum(s.first+uint32(i), 0)
		encoded = binary.BigEndian.AppendUint64(encoded, uint64(sum))
	}
	off := int64(s.first-1) * int64(s.pageSize)
	if _, err := s.pages.WriteAt(run, off); err != nil {
		return fmt.Errorf("store page %d: %w", s.first, err)
	}
	if _, err := s.sums.WriteAt(encoded, int64(s.first-1)*8); err != nil {
		return fmt.Errorf("store page %d: %w", s.first, err)
	}
	for i, sum := range sums {
		s.setSum(s.first+uint32(i), sum)
	}
	s.startWriteback(off, int64(len(run)))
	return nil
}

// startWriteback is called after each write to the file of received pages. Once writeOutBytes of consecutive
// pages have accumulated, it asks the kernel to start writing them to disk. A run of that length usually means
// that a whole new replica is being fetched. Starting early shortens that replica's final fsync.
func (s *Spool) startWriteback(off, length int64) {
	if off != s.outTo {
		s.outFrom = off
	}
	s.outTo = off + length
	if s.outTo-s.outFrom >= writeOutBytes {
		durable.BeginSync(s.pages, s.outFrom, s.outTo-s.outFrom)
		s.outFrom = s.outTo
	}
}

// setSum records in memory the checksum of a stored page. A sum of 0 marks the page as absent.
func (s *Spool) setSum(no uint32, sum walstream.Checksum) {
	n, i := (no-1)/blockPages, (no-1)%blockPages
	b := s.blocks[n]
	if b == nil {
		if sum == 0 {
			return
		}
		b = new(sumBlock)
		s.blocks[n] = b
	}
	if b[i] != 0 {
		s.count--
	}
	if sum != 0 {
		s.count++
	}
	b[i] = sum
}

// walk iterates in ascending order over the stored pages whose numbers are at most upTo, and verifies each
// page's checksum. The iterator can be used repeatedly until Close.
func (s *Spool) walk(upTo uint32) walstream.Pages {
	return func(yield func(walstream.Page, error) bool) {
		buf := make([]byte, s.pageSize)
		for n := uint32(0); uint64(n)*blockPages < uint64(upTo); n++ {
			b := s.blocks[n]
			if b == nil {
				continue
			}
			for i, sum := range b {
				no := n*blockPages + uint32(i) + 1
				if sum == 0 || no > upTo {
					continue
				}
				err := s.read(no, sum, buf)
				if !yield(walstream.Page{No: no, Data: buf}, err) || err != nil {
					return
				}
			}
		}
	}
}

func (s *Spool) read(no uint32, sum walstream.Checksum, buf []byte) error {
	if _, err := s.pages.ReadAt(buf, int64(no-1)*int64(s.pageSize)); err != nil {
		return fmt.Errorf("read page %d received before: %w", no, err)
	}
	if pagesum.Page(no, buf) != sum {
		return fmt.Errorf("read page %d received before: %w: its checksum differs", no, walstream.ErrCorrupt)
	}
	return nil
}

// overlay presents the page checksums that the local replica will have once the pages received from the server
// are applied to it.
type overlay struct {
	Sums
	spool *Spool
	count uint32
}

// PageCount returns the size of the server's database in pages.
func (o overlay) PageCount() uint32 { return o.count }

// Entries fills sums with the checksums of consecutive pages, starting at the given page, and returns their
// number. Downloaded pages take precedence over the local replica's pages.
func (o overlay) Entries(first uint32, sums []walstream.Checksum) int {
	if first == 0 || first > o.count {
		return 0
	}
	n := int(min(uint64(len(sums)), uint64(o.count)-uint64(first)+1))
	clear(sums[:n])
	o.Sums.Entries(first, sums[:n])
	for i := range sums[:n] {
		no := first + uint32(i)
		if b := o.spool.blocks[(no-1)/blockPages]; b != nil && b[(no-1)%blockPages] != 0 {
			sums[i] = b[(no-1)%blockPages]
		}
	}
	return n
}
