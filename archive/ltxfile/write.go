package ltxfile

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/superfly/ltx"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// File is a complete LTX file, ready for upload. The caller must close it.
type File struct {
	*Spool
	Header Header
	Sum    uint32 // CRC-32C of the file's bytes
	// The XOR of the checksums of all pages in the file. For a snapshot, this is the database checksum.
	Pages walstream.Checksum
}

// writer writes one LTX file to a [Spool], which buffers it in memory or in a temporary file.
type writer struct {
	file *File
	buf  *bufio.Writer
	sum  *crcWriter
	enc  *ltx.Encoder
}

// crcWriter computes the CRC-32C of the bytes that it passes to w.
type crcWriter struct {
	w   io.Writer
	sum uint32
}

func (s *crcWriter) Write(b []byte) (int, error) {
	n, err := s.w.Write(b)
	s.sum = crc32.Update(s.sum, castagnoliTable, b[:n])
	return n, err
}

// newWriter starts an LTX file with header h. If the file or its index grows large, it spills to temporary
// files in dir.
func newWriter(dir string, h Header) (*writer, error) {
	w := &writer{file: &File{Spool: NewSpool(dir), Header: h, Pages: walstream.ChecksumFlag}}
	w.sum = &crcWriter{w: w.file}
	w.buf = bufio.NewWriterSize(w.sum, 32<<10)
	enc, err := ltx.NewEncoder(w.buf)
	if err != nil {
		return nil, fmt.Errorf("start LTX file: %w", err)
	}
	w.enc = enc
	enc.SetSpillDir(dir)
	err = enc.EncodeHeader(ltx.Header{
		Version: ltx.Version, Flags: ltx.HeaderFlagNoChecksum, PageSize: h.PageSize, Commit: h.Commit,
		MinTXID: ltx.TXID(h.Min), MaxTXID: ltx.TXID(h.Max), Timestamp: h.Time.UnixMilli(),
	})
	if err != nil {
		return nil, errors.Join(fmt.Errorf("start LTX file: %w", err), w.abort())
	}
	return w, nil
}

// page adds a page. Pages must be in ascending order and, in a snapshot, without gaps.
func (w *writer) page(no uint32, data []byte) error {
	if err := w.enc.EncodePage(ltx.PageHeader{Pgno: no}, data); err != nil {
		return fmt.Errorf("write page %d: %w", no, err)
	}
	w.file.Pages = w.file.Pages.XOR(pagesum.Page(no, data))
	return nil
}

// finish writes the index and trailer, and returns the file.
func (w *writer) finish() (*File, error) {
	err := w.enc.Close()
	if err == nil {
		err = w.buf.Flush()
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("finish LTX file: %w", err), w.abort())
	}
	w.file.Sum = w.sum.sum
	return w.file, nil
}

// abort releases the writer's resources.
func (w *writer) abort() error { return errors.Join(w.enc.Cleanup(), w.file.Close()) }

// Snapshot builds an LTX file that holds an entire database. It calls the read callback for each page, except
// SQLite's lock-byte page. A large snapshot spills to a temporary file in dir.
//
// If lsnode has made the database read-only, Snapshot omits that flag, so that a restored database is writable.
func Snapshot(ctx context.Context, dir string, h Header, read func(no uint32, dst []byte) error) (*File, error) {
	w, err := newWriter(dir, h)
	if err != nil {
		return nil, err
	}
	data, skip := make([]byte, h.PageSize), sqlitefile.LockBytePage(h.PageSize)
	for no := uint32(1); no <= h.Commit && no != 0; no++ {
		if no == skip {
			continue
		}
		if err := ctx.Err(); err != nil {
			return nil, errors.Join(err, w.abort())
		}
		if err := read(no, data); err != nil {
			return nil, errors.Join(err, w.abort())
		}
		if no == 1 {
			clearFence(data)
		}
		if err := w.page(no, data); err != nil {
			return nil, errors.Join(err, w.abort())
		}
	}
	return w.finish()
}

// clearFence removes lsnode's read-only flag from the database header in page1, if the flag is set.
func clearFence(page1 []byte) {
	if h, err := sqlitefile.ParseDBHeader(page1); err == nil && h.WriteVersion == sqlitefile.MarkFenced {
		sqlitefile.SetMark(page1, sqlitefile.MarkWAL)
	}
}
