// Package sqlarchive builds an archive from SQL, with one restore point per script. Tests and benchmarks use it to
// get exact restore points of a real database, faster than a node would upload them.
package sqlarchive

import (
	"bytes"
	"context"
	"database/sql"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"maps"
	"os"
	"slices"
	"time"

	_ "github.com/mattn/go-sqlite3" // registers the driver
	"github.com/superfly/ltx"
	"golang.org/x/sync/errgroup"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pagesum"
)

// Name is the name of the archived database.
const Name = "app"

// Time returns the commit time of a transaction.
func Time(txid walstream.TXID) time.Time {
	return time.Date(2026, 1, 2, 0, 0, 0, 0, time.UTC).Add(time.Duration(txid) * time.Second)
}

// Builder writes a database and its archive.
type Builder struct {
	DB     *sql.DB
	TXID   walstream.TXID
	Folder layout.Folder // of the current epoch

	ctx     context.Context
	store   store.Store
	file    *os.File // stays open, because closing it would release SQLite's locks
	epoch   walstream.Epoch
	sums    *pagesum.Table
	written map[uint32]walstream.TXID // the last transaction that wrote each page
	after   map[walstream.TXID]walstream.Checksum
	uploads errgroup.Group
}

// New creates or opens the database at path, runs a script, and archives the result as transaction 1.
func New(ctx context.Context, st store.Store, path, script string) (_ *Builder, err error) {
	b := &Builder{ctx: ctx, store: st, written: map[uint32]walstream.TXID{}, after: map[walstream.TXID]walstream.Checksum{}}
	b.uploads.SetLimit(16)
	if b.file, err = os.OpenFile(path, os.O_RDONLY|os.O_CREATE, 0o600); err != nil {
		return nil, err
	}
	if b.DB, err = sql.Open("sqlite3", path+"?_synchronous=0&_foreign_keys=1"); err != nil {
		return nil, err
	}
	b.DB.SetMaxOpenConns(1)
	return b, b.Restart(script)
}

// Restart runs a script outside WAL mode, and archives the result as the snapshot of a new epoch.
func (b *Builder) Restart(script string) error {
	if _, err := b.DB.Exec("PRAGMA journal_mode=DELETE;" + script + "; PRAGMA journal_mode=WAL; PRAGMA wal_autocheckpoint=0"); err != nil {
		return err
	}
	var size uint32
	if err := b.DB.QueryRow("PRAGMA page_size").Scan(&size); err != nil {
		return err
	}
	b.sums = pagesum.New(size)
	if err := b.Failover(); err != nil {
		return err
	}
	b.TXID++
	return b.upload(layout.LevelSnapshot, 1, nil)
}

// Failover starts the next epoch.
func (b *Builder) Failover() error {
	m := layout.Epoch{Version: layout.Version, Cluster: "test", Database: Name, Epoch: b.epoch + 1, Node: "node", Created: Time(b.TXID),
		PageSize: b.sums.PageSize(), Parent: b.epoch, Branch: b.TXID, BranchChecksum: b.after[b.TXID],
		Start: walstream.Position{Epoch: b.epoch, TXID: b.TXID, Checksum: b.after[b.TXID]}}
	manifest, err := m.Encode()
	if err != nil {
		return err
	}
	b.epoch++
	b.Folder = layout.EpochFolder(Name, b.epoch, b.store.Directory())
	return b.store.Put(b.ctx, b.Folder.Manifest(), store.Bytes(manifest), nil)
}

// Commit runs a script and archives it as one transaction.
func (b *Builder) Commit(script string) error {
	if _, err := b.DB.Exec(script); err != nil {
		return err
	}
	wal, err := os.ReadFile(b.file.Name() + "-wal")
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	b.TXID++
	pages := map[uint32]walstream.TXID{1: b.TXID}
	const walHeader, frameHeader = 32, 24
	for at := walHeader; at < len(wal); at += frameHeader + int(b.sums.PageSize()) {
		pages[binary.BigEndian.Uint32(wal[at:])] = b.TXID
	}
	maps.Copy(b.written, pages)
	if _, err := b.DB.Exec("PRAGMA wal_checkpoint(TRUNCATE)"); err != nil {
		return err
	}
	return b.upload(layout.LevelRaw, b.TXID, pages)
}

// Merge archives the transactions from first on as one compacted segment.
func (b *Builder) Merge(first walstream.TXID) error {
	return b.upload(layout.Level30s, first, b.written)
}

// Snapshot archives the whole database.
func (b *Builder) Snapshot() error { return b.upload(layout.LevelSnapshot, 1, nil) }

// upload archives the pages that were written from the transaction first on, or all pages for a snapshot.
func (b *Builder) upload(level layout.Level, first walstream.TXID, written map[uint32]walstream.TXID) error {
	info, err := b.file.Stat()
	if err != nil {
		return err
	}
	page := make([]byte, b.sums.PageSize())
	count := uint32(info.Size() / int64(len(page)))
	numbers := slices.DeleteFunc(slices.Sorted(maps.Keys(written)), func(no uint32) bool { return no > count || written[no] < first })
	for no := uint32(1); level == layout.LevelSnapshot && no <= count; no++ {
		numbers = append(numbers, no)
	}
	var object bytes.Buffer
	enc, err := ltx.NewEncoder(&object)
	if err != nil {
		return err
	}
	if err := enc.EncodeHeader(ltx.Header{Version: ltx.Version, Flags: ltx.HeaderFlagNoChecksum, PageSize: b.sums.PageSize(),
		Commit: count, MinTXID: ltx.TXID(first), MaxTXID: ltx.TXID(b.TXID), Timestamp: Time(b.TXID).UnixMilli()}); err != nil {
		return err
	}
	b.sums.Resize(count)
	for _, no := range numbers {
		if _, err := b.file.ReadAt(page, int64(no-1)*int64(len(page))); err != nil {
			return err
		}
		if err := enc.EncodePage(ltx.PageHeader{Pgno: no}, page); err != nil {
			return err
		}
		b.sums.Set(no, pagesum.Page(no, page))
	}
	if err := enc.Close(); err != nil {
		return err
	}
	b.after[b.TXID] = b.sums.Checksum()
	contents := layout.Contents{Epoch: b.epoch, Pre: b.after[first-1], Post: b.after[b.TXID], Time: Time(b.TXID),
		Sum: crc32.Checksum(object.Bytes(), crc32.MakeTable(crc32.Castagnoli))}
	if level != layout.LevelSnapshot && first == b.TXID {
		contents.First, contents.Dated = contents.Time, true
	}
	key := b.Folder.Key(layout.Segment{Level: level, Min: first, Max: b.TXID})
	b.uploads.Go(func() error { return b.store.Put(b.ctx, key, store.Bytes(object.Bytes()), contents.Meta()) })
	return nil
}

// Flush waits for the uploads, which run in the background.
func (b *Builder) Flush() error { return b.uploads.Wait() }

// Close waits for the uploads and closes the database.
func (b *Builder) Close() error { return errors.Join(b.Flush(), b.DB.Close(), b.file.Close()) }
