package dbfile

// SQLite up to 3.49 can commit WAL frames without checksums. If the node and its guard die before either has added them,
// SQLite's recovery drops those frames and all later ones, although a checkpoint may have copied some into the main file.

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/lsnode/lsnode/internal/core/database/guard"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// unsealedMarker is a file in the state directory that exists while the WAL has frames without checksums.
type unsealedMarker struct {
	node *Shared
	name string
	at   *Location
}

// set records whether the WAL has frames without checksums. An application that runs before the node restarts
// can delete or overwrite the WAL, and no other trace of the dropped commits then remains.
func (m unsealedMarker) set(unsealed bool) {
	var err error
	if path := filepath.Join(m.at.Dir, guard.UnsealedFile); unsealed {
		err = os.WriteFile(path, nil, 0o600)
	} else {
		err = ignore(os.Remove(path), fs.ErrNotExist)
	}
	if err != nil {
		m.node.Logger.Warn("cannot record whether the WAL has frames without checksums", "database", m.name, "error", err)
	}
}

func (m unsealedMarker) isSet() bool {
	_, err := os.Stat(filepath.Join(m.at.Dir, guard.UnsealedFile))
	return err == nil
}

// restoreLostTail puts back the logged commits that recovery has dropped from a sole voter's WAL. If that is impossible,
// it returns true, and the file overrides the log as usual. last is the header of the log's newest record.
func (d *Database) restoreLostTail(ctx context.Context, last walstream.Header) (lost bool, err error) {
	h, ok := d.File.Index().Header()
	if !ok || h.Salt != last.WAL.Salt || h.MaxFrame >= last.WAL.Frame {
		return false, nil
	}
	lock, err := d.File.LockWrite(ctx)
	if err != nil {
		return true, err
	}
	defer func() { err = errors.Join(err, lock.Release()) }()
	if now, _ := d.File.Index().Header(); now != h || d.inspect.tableAt(last.Post) == nil || d.replica.Record().Odd {
		return true, nil
	}
	tail, sums := d.inspect.readLostTail(h, last.WAL)
	if tail == nil {
		return true, nil
	}
	file, err := d.inspect.readSums(ctx)
	if err != nil || !d.History.endsAtLoggedCommit(h, file) {
		return true, err
	}
	for no := uint32(1); no <= d.Table.PageCount(); no++ {
		sum, inTail := sums[no]
		if want := d.Table.Get(no); inTail && sum != want || !inTail && file.Get(no) != want {
			return true, nil
		}
	}
	if err := sqlitefile.RestoreUnsealed(d.File.Files(), tail); err != nil {
		return true, fmt.Errorf("restore commits that SQLite has dropped: %w", err)
	}
	d.unsealed.set(false)
	d.Logger.Warn("restored commits that SQLite had dropped from the WAL because it had written them without checksums",
		"database", d.Name, "frames", len(tail))
	return false, nil
}

// readLostTail returns the committed frames after the end of the WAL, and the checksums that their pages had at the
// logged place. Frames beyond that place need valid checksums. It returns nil unless the frames reach that place.
func (in *inspector) readLostTail(h sqlitefile.IndexHeader,
	logged walstream.WALPosition) (tail []sqlitefile.FrameHeader, sums map[uint32]walstream.Checksum) {
	raw := make([]byte, sqlitefile.FrameHeaderSize+in.file.PageSize())
	page, end := raw[sqlitefile.FrameHeaderSize:], h.MaxFrame
	sums = map[uint32]walstream.Checksum{}
	for no := h.MaxFrame + 1; ; no++ {
		_, err := in.file.Wal().ReadAt(raw, sqlitefile.FrameOffset(no, in.file.PageSize()))
		f := sqlitefile.ParseFrameHeader(raw)
		if err != nil || f.PageNo == 0 || f.Salt != h.Salt && !f.Unsealed() ||
			no > logged.Frame && f.Cksum != f.Next(h.BigEndian, tail[len(tail)-1].Cksum, page) {
			break
		}
		tail = append(tail, f)
		if no <= logged.Frame {
			sums[f.PageNo] = pagesum.Page(f.PageNo, page)
		}
		if f.IsCommit() {
			end = no
		}
	}
	tail = tail[:end-h.MaxFrame]
	if end < logged.Frame || !slices.ContainsFunc(tail, sqlitefile.FrameHeader.Unsealed) {
		return nil, nil
	}
	for _, f := range tail[logged.Frame-h.MaxFrame:] { // A later commit replaces the page, whatever it was before.
		sums[f.PageNo] = in.table.Get(f.PageNo)
	}
	return tail, sums
}
