// Package ltxstream builds LTX files that are too large to stage on disk.
//
// An upload must know a file's size and checksum before it sends the first byte, because S3 takes an object's metadata
// with the first request. A large [File] is therefore encoded twice:
//
//	Build:  Source ─▶ Encoder ─▶ size and checksums
//	ReadAt: Source ─▶ Encoder ─▶ the same bytes, verified block by block ─▶ any store
//
// A File can be read at any offset, but each step backward starts the encoding over.
package ltxstream

import (
	"bytes"
	"context"
	"errors"
	"hash/crc32"
	"io"

	"github.com/lsnode/lsnode/archive/ltxfile"
	"github.com/lsnode/lsnode/internal/sys/space"
	"github.com/lsnode/lsnode/internal/sys/vtime"
	"github.com/lsnode/lsnode/walstream"
)

const (
	// MaxStaged is the size up to which Build keeps a file on disk, to save the second pass.
	MaxStaged = 60_000_000
	blockSize = 256 << 10
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// ErrChanged means that a [Source] has supplied other pages than at its first call.
var ErrChanged = errors.New("the content changed while it was uploaded")

// Source calls [Encoder.Begin] and then adds a file's pages. Every call must supply the same content. Calls are
// concurrent only during [File.Stage].
type Source func(context.Context, *Encoder) error

// File is an LTX file, ready for upload. It is safe for concurrent use, and the caller must close it.
type File struct {
	Header ltxfile.Header
	Sum    uint32             // CRC-32C of the file's bytes
	Pages  walstream.Checksum // XOR of the pages' checksums

	ctx    context.Context
	cancel context.CancelFunc
	dir    string
	source Source
	size   int64
	ltxSum uint64   // the checksum in the trailer
	sums   []uint32 // CRC-32C of the file up to the end of each block

	mu     vtime.Mutex
	staged *ltxfile.Spool // the whole file, or nil; guarded by mu
	pass   *pass          // the encoding that ReadAt follows, or nil; guarded by mu
	err    error          // the last error of such an encoding; guarded by mu
}

// Build encodes a file once. It keeps the file in dir if it has at most limit bytes and takes at most a quarter of the
// free space. The file is readable until ctx is canceled.
func Build(ctx context.Context, dir string, limit int64, source Source) (*File, error) {
	if free, known := space.Free(dir); known {
		limit = min(limit, max(free/4, blockSize)) // a Spool holds one block in memory
	}
	f := &File{dir: dir, source: source, staged: ltxfile.NewSpool(dir)}
	f.ctx, f.cancel = context.WithCancel(ctx)
	p := f.start()
	defer p.stop()
	for {
		if err := p.next(); err == io.EOF {
			f.Header, f.Pages, f.ltxSum, f.Sum = p.encoder.header, p.encoder.pages, p.encoder.sum, p.sum
			return f, nil
		} else if err != nil {
			return nil, errors.Join(err, f.Close())
		}
		f.size, f.sums = f.size+int64(len(p.block)), append(f.sums, p.sum)
		if f.staged != nil && (f.size > limit || !write(f.staged, p.block)) {
			_ = f.staged.Close() // the file is encoded again instead
			f.staged = nil
		}
	}
}

func write(w io.Writer, b []byte) bool {
	_, err := w.Write(b)
	return err == nil
}

// Size returns the file's length in bytes.
func (f *File) Size() int64 { return f.size }

// Staged reports whether the file no longer needs its source.
func (f *File) Staged() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.staged != nil
}

// Err returns the last error with which the source has failed a call of ReadAt.
func (f *File) Err() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.err
}

// Stage writes the whole file to disk, so that it no longer needs its source. A running upload continues from there.
func (f *File) Stage() error {
	spool, p := ltxfile.NewSpool(f.dir), f.start()
	defer p.stop()
	for p.blocks < len(f.sums) {
		err := f.advance(p)
		if err == nil {
			_, err = spool.Write(p.block)
		}
		if err != nil {
			return errors.Join(err, spool.Close())
		}
	}
	return f.replace(spool)
}

// Close stops the source and releases the file.
func (f *File) Close() error {
	f.cancel()
	return f.replace(nil)
}

// replace stops the running pass, and replaces the staged content.
func (f *File) replace(staged *ltxfile.Spool) (err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.staged != nil {
		err = f.staged.Close()
	}
	f.pass.stop()
	f.staged, f.pass = staged, nil
	return err
}

// ReadAt implements [io.ReaderAt].
func (f *File) ReadAt(b []byte, off int64) (n int, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := context.Cause(f.ctx); err != nil {
		return 0, err
	}
	if f.staged != nil {
		return f.staged.ReadAt(b, off)
	}
	for n < len(b) {
		at := off + int64(n)
		if at >= f.size {
			return n, io.EOF
		}
		block := int(at / blockSize)
		if f.pass == nil || f.pass.blocks > block+1 {
			f.pass.stop()
			f.pass = f.start()
		}
		for f.pass.blocks <= block {
			if err := f.advance(f.pass); err != nil {
				f.pass.stop()
				f.pass, f.err = nil, err
				return n, err
			}
		}
		n += copy(b[n:], f.pass.block[at%blockSize:])
	}
	return n, nil
}

// advance reads the next block of a repeated pass, and checks that it equals that of the first pass.
func (f *File) advance(p *pass) error {
	err := p.next()
	if err == io.EOF || err == nil && p.sum != f.sums[p.blocks-1] {
		return ErrChanged
	}
	return err
}

// pass is one encoding of a file, which runs in its own goroutine and is read in blocks.
type pass struct {
	encoder *Encoder
	cancel  context.CancelFunc
	r       *io.PipeReader
	done    chan struct{}
	buffer  bytes.Buffer
	block   []byte // the last block read
	blocks  int    // number of blocks read
	sum     uint32 // CRC-32C of those blocks
}

func (f *File) start() *pass {
	ctx, cancel := context.WithCancel(f.ctx)
	r, w := io.Pipe()
	p := &pass{encoder: &Encoder{ctx: ctx, w: w, sum: f.ltxSum, repeat: f.size > 0},
		cancel: cancel, r: r, done: make(chan struct{})}
	go func() {
		defer close(p.done)
		err := f.source(ctx, p.encoder)
		if err == nil {
			err = p.encoder.finish()
		}
		if err == io.EOF { // the reader would mistake it for the end of the file
			err = io.ErrUnexpectedEOF
		}
		w.CloseWithError(err)
	}()
	return p
}

// next reads the next block. It returns [io.EOF] after the last one.
func (p *pass) next() error {
	p.buffer.Reset()
	if _, err := p.buffer.ReadFrom(io.LimitReader(p.r, blockSize)); err != nil {
		return err
	}
	if p.block = p.buffer.Bytes(); len(p.block) == 0 {
		return io.EOF
	}
	p.blocks, p.sum = p.blocks+1, crc32.Update(p.sum, castagnoli, p.block)
	return nil
}

// stop cancels the encoding and waits for it. It does nothing if p is nil.
func (p *pass) stop() {
	if p != nil {
		p.cancel()
		p.r.Close()
		<-p.done
	}
}
