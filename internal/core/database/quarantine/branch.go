package quarantine

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"os"
	"path/filepath"

	"github.com/lsnode/lsnode/internal/sys/atomicfile"
	"github.com/lsnode/lsnode/internal/sys/durable"
	"github.com/lsnode/lsnode/internal/sys/space"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// branchVersion is the format version of an entry's "branch" file.
const branchVersion = 1

// Branch describes a database at the branch point, just before a node's history diverged from the cluster's.
// That is the position in [Entry].From. A Branch is used later to work out what each side has changed since.
//
// It is stored next to the quarantined database, in a file named "branch": one line of JSON, followed by the
// old page contents as [walstream.Record] values. Older versions of lsnode do not write this file.
type Branch struct {
	Version int `json:"version"`
	// PageCount is the database size in pages before the node's history diverged from the cluster's, or 0 if
	// unknown.
	PageCount uint32 `json:"page_count,omitempty"`
	// Changed lists the pages that the quarantined commits are known to have changed.
	Changed []uint32 `json:"changed,omitempty"`
	// Images holds the old contents of pages that the quarantined commits overwrote, so that those commits can
	// be undone. It can be nil or incomplete, because the transaction log may no longer have a page's old
	// content.
	Images *walstream.Txn `json:"-"`
}

// KeepBranch saves b atomically and durably in the quarantine entry with the given ID. The entry holds commits
// that were lost in a failover, and b describes the database just before those commits.
func (q Dir) KeepBranch(entry string, b Branch) (err error) {
	dir := filepath.Join(q.Path, entry)
	err = atomicfile.Write(filepath.Join(dir, "branch"), 0o600, func(f *os.File) error {
		w := bufio.NewWriter(f)
		b.Version = branchVersion
		if err := json.NewEncoder(w).Encode(b); err != nil {
			return err
		}
		if b.Images != nil {
			err := walstream.Encode(b.Images, func(record []byte) error {
				if err := space.Check(dir, int64(len(record))); err != nil {
					return err
				}
				_, err := w.Write(record)
				return err
			})
			if err != nil {
				return err
			}
		}
		return errors.Join(w.Flush(), f.Sync())
	})
	if err != nil {
		return fmt.Errorf("save the branch point: %w", err)
	}
	return durable.SyncDir(dir)
}

// BranchPoint undoes the commits in a quarantine entry and writes the resulting database to a new SQLite file
// at path. If the result does not have the expected checksum, it returns false and leaves no file. If path
// exists, the error wraps [fs.ErrExist].
//
// The entry may lack the old content of some pages. BranchPoint assumes that the cluster has not changed those
// pages, and reads them from a copy of the cluster's current database. The "now" argument is the path of that
// copy.
func (q Dir) BranchPoint(ctx context.Context, entry Entry, now, path string) (exact bool, err error) {
	if _, err := os.Lstat(path); err == nil {
		return false, fmt.Errorf("reconstruct the database at the branch point: %s: %w", path, fs.ErrExist)
	}
	defer func() {
		if !exact || err != nil {
			_ = os.Remove(path) // ignore the error, because the file may not have been created
		}
		if err != nil {
			err = fmt.Errorf("reconstruct the database at the branch point: %w", err)
		}
	}()
	from, err := walstream.ParsePosition(entry.From)
	if err != nil || from.IsZero() {
		return false, err
	}
	in, err := os.Open(filepath.Join(q.Path, entry.ID, "branch"))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, in.Close()) }()
	r := bufio.NewReader(in)
	line, err := r.ReadBytes('\n')
	if err != nil {
		return false, err
	}
	var b Branch
	if err := json.Unmarshal(line, &b); err != nil {
		return false, err
	}
	if b.Version != branchVersion {
		return false, nil // written by a newer version, in an unknown format
	}
	p := patch{Branch: b, ctx: ctx}
	if err := p.open(q.Copy(entry), now, path); err != nil {
		return false, errors.Join(err, p.close())
	}
	defer func() { err = errors.Join(err, p.close()) }()
	if err := p.run(records(r)); err != nil {
		return false, err
	}
	sum, err := p.finish()
	return sum == from.Checksum, err
}

// records iterates over the records that follow the JSON line in a branch file.
func records(r io.Reader) iter.Seq2[*walstream.Record, error] {
	return func(yield func(*walstream.Record, error) bool) {
		for {
			head := make([]byte, walstream.RecordHeaderSize)
			if _, err := io.ReadFull(r, head); err != nil {
				if !errors.Is(err, io.EOF) {
					yield(nil, err)
				}
				return
			}
			size, err := walstream.RecordSize(head)
			if err != nil {
				yield(nil, err)
				return
			}
			b := append(head, make([]byte, size-len(head))...)
			if _, err := io.ReadFull(r, b[len(head):]); err != nil {
				yield(nil, err)
				return
			}
			record, err := walstream.DecodeRecord(b)
			if !yield(record, err) || err != nil {
				return
			}
		}
	}
}

// A patch builds a new file that holds a database as it was before its quarantined commits. An operator can
// compare that file with the quarantined database to see what those commits changed.
type patch struct {
	Branch
	ctx                       context.Context
	quarantined, current, out *os.File
	pageSize                  int64
}

func (p *patch) open(quarantined, current, path string) (err error) {
	if p.quarantined, err = os.Open(quarantined); err != nil {
		return err
	}
	if p.current, err = os.Open(current); err != nil {
		return err
	}
	head := make([]byte, sqlitefile.DBHeaderSize)
	if _, err := io.ReadFull(io.NewSectionReader(p.quarantined, 0, int64(len(head))), head); err != nil {
		return err
	}
	header, err := sqlitefile.ParseDBHeader(head)
	if err != nil {
		return err
	}
	p.pageSize = int64(header.PageSize)
	p.out, err = os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	return err
}

func (p *patch) close() (err error) {
	for _, f := range []*os.File{p.quarantined, p.current, p.out} {
		if f != nil {
			err = errors.Join(err, f.Close())
		}
	}
	return err
}

// The run method undoes the commits that a failover left in quarantine, in three steps:
//
//  1. Copy the quarantined database.
//  2. For each page that those commits changed or truncated, guess the old content from the cluster's current
//     database. The cluster never applied the commits, so the guess is right unless it has changed the page
//     since.
//  3. Replace the guess wherever the page's exact old content was saved.
func (p *patch) run(images iter.Seq2[*walstream.Record, error]) error {
	size := int64(0)
	for {
		n, err := io.CopyN(p.out, p.quarantined, 64<<20)
		if size += n; errors.Is(err, io.EOF) {
			break
		}
		if err = errors.Join(err, p.ctx.Err()); err != nil {
			return err
		}
	}
	for _, no := range p.Changed {
		if err := p.copyCurrentPage(no); err != nil {
			return err
		}
	}
	for no := uint32(size/p.pageSize) + 1; no <= p.PageCount; no++ {
		if err := p.copyCurrentPage(no); err != nil {
			return err
		}
	}
	for page, err := range walstream.PagesOf(images) {
		if err != nil {
			return err
		}
		if _, err := p.out.WriteAt(page.Data, int64(page.No-1)*p.pageSize); err != nil {
			return err
		}
	}
	return nil
}

// copyCurrentPage copies a page from the current database to the output. It does nothing if the current
// database has no such page.
func (p *patch) copyCurrentPage(no uint32) error {
	buf := make([]byte, p.pageSize)
	at := int64(no-1) * p.pageSize
	if _, err := p.current.ReadAt(buf, at); errors.Is(err, io.EOF) {
		return nil
	} else if err != nil {
		return err
	}
	_, err := p.out.WriteAt(buf, at)
	return err
}

// finish sets the output file's size and header, so that it is an ordinary, writable SQLite database. It
// returns the database checksum.
func (p *patch) finish() (sum walstream.Checksum, err error) {
	page1 := make([]byte, p.pageSize)
	if _, err := p.out.ReadAt(page1, 0); err != nil {
		return 0, err
	}
	if p.PageCount == 0 {
		p.PageCount = binary.BigEndian.Uint32(page1[28:])
	}
	if err := p.out.Truncate(int64(p.PageCount) * p.pageSize); err != nil {
		return 0, err
	}
	asPlainFile(page1)
	if _, err := p.out.WriteAt(page1, 0); err != nil {
		return 0, err
	}
	asFenced(page1)
	sum = pagesum.Page(1, page1)
	pages := bufio.NewReaderSize(io.NewSectionReader(p.out, p.pageSize, int64(p.PageCount)*p.pageSize), 1<<20)
	buf := bytes.Clone(page1)
	for no := uint32(2); no <= p.PageCount; no++ {
		if _, err := io.ReadFull(pages, buf); err != nil {
			return 0, err
		}
		sum = sum.XOR(pagesum.Page(no, buf))
		if no%1024 == 0 && p.ctx.Err() != nil {
			return 0, p.ctx.Err()
		}
	}
	return sum, nil
}

// asFenced sets SQLite's write version (byte 18) and read version (byte 19) in page 1 to a replica's values.
// Call it before comparing an exported database's checksum with a replica's.
//
// lsnode's checksum covers byte 19 and ignores byte 18. Byte 18 still matters with SQLite's cksumvfs extension,
// which stores a checksum of both bytes in the page.
func asFenced(page1 []byte) { page1[18], page1[19] = sqlitefile.MarkFenced, sqlitefile.MarkWAL }
