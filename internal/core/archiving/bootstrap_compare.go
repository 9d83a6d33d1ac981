package archiving

import (
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/lsnode/lsnode/archive/archiver"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/internal/core/database"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// confirmFile chooses between [keepFile] and [renameFile] for a file that has the checksum of the archive's newest
// state. That checksum is linear, so the same change at the same offset of two pages cancels out. confirmFile therefore
// compares the content, without storing the download. It reads the file last, because the download can take hours.
func (r *bootstrapRestore) confirmFile(ctx context.Context, b plannedRestore) (fileAction, error) {
	log := b.d.Logger.With("database", b.d.Name, "path", b.d.Path, "position", b.point.Position)
	log.Info("comparing the existing file with the archive", "bytes", b.point.Plan.Bytes())
	archived, err := r.archivedDigest(ctx, b.point)
	// The file may be the only complete copy, or the only one outside cold storage.
	if staysUnreadable(err) {
		log.Warn("the archive cannot be restored; keeping the existing file, which has the newest state's checksum "+
			"but could not be compared page by page", "reason", err)
		return keepFile, nil
	}
	var local contentDigest
	checksum := walstream.ChecksumFlag
	if err == nil {
		err = database.EachPageOf(ctx, b.d.Path, b.d.Embedded, func(no uint32, data []byte) {
			local.addPage(no, data)
			checksum = checksum.XOR(pagesum.Page(no, data))
		})
	}
	if err != nil {
		return 0, fmt.Errorf("compare %s with the archive: %w; the file is unchanged, so start again when both can be read", b.d.Path, err)
	}
	if local.sum == archived.sum {
		return keepFile, nil
	}
	if checksum != b.point.Position.Checksum { // the file is newer than the archive
		return 0, changedDuringRecovery(b.d.Path)
	}
	log.Warn("the existing file differs from the archive's newest state despite an equal checksum; " +
		"renaming the file and restoring the archive")
	return renameFile, nil
}

// staysUnreadable reports whether err describes damage or cold storage, which no retry overcomes.
func staysUnreadable(err error) bool {
	return archiver.Unusable(err) || errors.Is(err, store.ErrOffline)
}

// archivedDigest reads the state at p from any destination that has it.
func (r *bootstrapRestore) archivedDigest(ctx context.Context, p *restore.Point) (digest *contentDigest, err error) {
	var failure error
	errOtherState := errors.New("the remaining destinations have another state")
	err = r.bootstrap.archives.ReadPoint(ctx, p, func(source *restore.Point) error {
		if source.Position.TXID != p.Position.TXID || source.Position.Checksum != p.Position.Checksum {
			return errOtherState
		}
		digest = new(contentDigest)
		_, err := restore.Write(ctx, source.Store, source.Plan, digest, restore.Options{Mark: sqlitefile.MarkWAL})
		err = r.markIfUnreadable(source, err)
		if failure == nil || staysUnreadable(failure) { // an outage takes precedence, because a retry can succeed
			failure = err
		}
		return err
	})
	if err != nil { // err can also describe destinations that lack this state, which says nothing about its damage
		return nil, failure
	}
	return digest, nil
}

// contentDigest hashes a database whose pages arrive once each, concurrently and in any order. It combines the SHA-256
// of each block and its offset. Blocks have the smallest page size, so the result does not depend on how pages are grouped.
type contentDigest struct {
	mu  sync.Mutex
	sum [sha256.Size]byte
}

// WriteAt implements [io.WriterAt] for whole pages.
func (c *contentDigest) WriteAt(pages []byte, offset int64) (int, error) {
	var sum [sha256.Size]byte
	buf := make([]byte, 0, 8+sqlitefile.MinPageSize)
	for block := range slices.Chunk(pages, sqlitefile.MinPageSize) {
		hash := sha256.Sum256(append(binary.BigEndian.AppendUint64(buf, uint64(offset)), block...))
		subtle.XORBytes(sum[:], sum[:], hash[:])
		offset += int64(len(block))
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	subtle.XORBytes(c.sum[:], c.sum[:], sum[:])
	return len(pages), nil
}

// addPage adds a page of a file, except for the lock-byte page, which no archive has.
func (c *contentDigest) addPage(no uint32, data []byte) {
	if no != sqlitefile.LockBytePage(uint32(len(data))) {
		_, _ = c.WriteAt(data, int64(no-1)*int64(len(data))) // cannot fail
	}
}
