package archiver

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/lsnode/lsnode/archive/internal/ltxstream"
	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/ltxfile"
	"github.com/lsnode/lsnode/internal/sys/space"
)

const observeEvery = 50 * time.Millisecond

// relief says what to do about a read transaction that an upload keeps open.
type relief int

const (
	keepReading relief = iota
	stageFile          // write the snapshot to disk, and end the transaction
	giveUp             // end the transaction, which fails the upload
)

// chooseRelief decides for a snapshot of the given size. The staged file may not use more space than it leaves free.
// The source itself applies that rule to the WAL.
func chooseRelief(walStrained, checkpointWaits bool, size, free int64) relief {
	switch {
	case (checkpointWaits || walStrained) && size <= free/2:
		return stageFile
	case checkpointWaits:
		return giveUp
	}
	return keepReading
}

// snapshotFile is a snapshot that is ready for upload. The caller must close it.
type snapshotFile struct {
	*ltxstream.File
	contents layout.Contents
	release  func() // releases the source; may be nil
}

func (f *snapshotFile) Close() error {
	if f.release != nil {
		defer f.release()
	}
	return f.File.Close()
}

// heldSource is a [Source] that can be closed while an upload reads it.
type heldSource struct {
	mu     sync.Mutex
	src    *Source
	closed error // why src was closed
}

func (h *heldSource) read(no uint32, dst []byte) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.closed != nil {
		return h.closed
	}
	return h.src.Read(no, dst)
}

// close closes the source. Later reads fail with why.
func (h *heldSource) close(why error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	_ = h.src.Close() // the checksums decide whether the pages were read correctly
	h.closed = why
}

// fromDatabase builds a snapshot from the live database alone, and waits until its position is durable on a quorum.
// The pages have no other source, so a large snapshot keeps its read transaction open during the upload.
func (a *Archiver) fromDatabase(ctx context.Context, d *Database) (_ *snapshotFile, err error) {
	held, observe := new(heldSource), func() (bool, bool, error) { return false, false, nil }
	if a.cfg.OpenWatched != nil {
		held.src, observe, err = a.cfg.OpenWatched(ctx, d.name)
	} else {
		held.src, err = a.cfg.Node.Open(ctx, d.name)
	}
	if err != nil {
		return nil, fmt.Errorf("open the database for a snapshot: %w", err)
	}
	pos := held.src.Position
	h := ltxfile.Header{PageSize: held.src.PageSize, Commit: held.src.PageCount, Min: 1, Max: pos.TXID, Time: held.src.Time}
	file, err := ltxstream.Build(ctx, a.cfg.Dir, a.maxStaged, func(_ context.Context, e *ltxstream.Encoder) error {
		page := make([]byte, h.PageSize)
		return encodeSnapshot(e, h, func(no uint32) ([]byte, error) { return page, held.read(no, page) })
	})
	if err != nil {
		held.close(err)
		return nil, fmt.Errorf("read the database for a snapshot: %w", err)
	}
	watchCtx, cancel := context.WithCancel(ctx)
	var watching sync.WaitGroup
	watching.Go(func() { held.close(a.watchSource(watchCtx, file, observe)) })
	f := &snapshotFile{file, layout.Contents{Epoch: pos.Epoch, Post: pos.Checksum, Time: h.Time},
		func() { cancel(); watching.Wait() }}
	if f.Pages != pos.Checksum {
		return nil, errors.Join(fmt.Errorf("read the database for a snapshot: page checksum is %s, expected %s at %s",
			f.Pages, pos.Checksum, pos), f.Close())
	}
	committed, err := a.cfg.Node.Majority(ctx, d.name)
	if err == nil && committed.TXID < pos.TXID {
		err = fmt.Errorf("the majority is at %s", committed)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("wait until a majority has %s on disk: %w", pos, err), f.Close())
	}
	return f, nil
}

// watchSource returns when the source of f must be closed, with the reason.
func (a *Archiver) watchSource(ctx context.Context, f *ltxstream.File, observe func() (bool, bool, error)) error {
	for waits, staged := 0, f.Staged(); !staged; {
		select {
		case <-time.After(observeEvery):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		strained, waiting, err := observe()
		if err != nil {
			return err
		}
		// A checkpoint that does not wait holds the same locks for a moment.
		if waits++; !waiting {
			waits = 0
		}
		free, known := space.Free(a.cfg.Dir)
		if !known {
			free = math.MaxInt64
		}
		switch chooseRelief(strained, waits > 2, f.Size(), free) {
		case stageFile:
			if err := f.Stage(); err != nil {
				return fmt.Errorf("stage the snapshot: %w", err)
			}
			staged = true
		case giveUp:
			return fmt.Errorf("the snapshot kept the application from checkpointing, and staging it needs %d MB free in %s; "+
				"free that space, or pause heavy writes and explicit checkpoints until the snapshot is archived",
				f.Size()>>19+1, a.cfg.Dir)
		}
	}
	return errors.New("the snapshot is staged")
}
