package ltxfile

import (
	"bufio"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/superfly/ltx"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pagesum"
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
