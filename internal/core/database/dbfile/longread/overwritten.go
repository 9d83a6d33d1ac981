package longread

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/lsnode/lsnode/internal/sys/durable"
	"github.com/lsnode/lsnode/internal/sys/space"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/pull"
)

// overwrittenInMemory is the number of bytes from which overwritten pages go to a temporary file.
const overwrittenInMemory = 16 << 20

// overwritten stores the pages of a snapshot that later commits have changed. Together with the current database, they
// replace the snapshot's read transaction, which would keep the WAL from restarting.
//
// Capture makes this possible: while the set exists, checkpoints stop at the last shipped commit, so the previous images
// of a commit's pages are still readable when it is shipped.
type overwritten struct {
	sums     pull.Sums // of the snapshot
	pageSize uint32
	dir      string

	mu     sync.Mutex
	slots  map[uint32]uint32 // by page number; an index into memory, followed by file
	memory [][]byte
	file   *os.File
	err    error // why the set is incomplete
}

// has reports whether a page with the given checksum is the snapshot's.
func (o *overwritten) has(no uint32, sum walstream.Checksum) bool {
	var own [1]walstream.Checksum
	o.sums.Entries(no, own[:])
	return own[0] == sum
}

// save stores the snapshot's image of a page, which read supplies, unless it is stored already.
func (o *overwritten) save(no uint32, read func(no uint32, dst []byte) error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if _, saved := o.slots[no]; saved || o.err != nil || o.has(no, 0) {
		return
	}
	page := make([]byte, o.pageSize)
	if o.err = read(no, page); o.err == nil {
		o.err = o.appendLocked(page)
	}
	if o.err == nil {
		o.slots[no] = uint32(len(o.slots))
	}
}

// appendLocked fills the next slot. The file never uses more space than it leaves free.
func (o *overwritten) appendLocked(page []byte) (err error) {
	if len(o.memory)*len(page) < overwrittenInMemory {
		o.memory = append(o.memory, page)
		return nil
	}
	size := int64(len(o.slots)-len(o.memory)) * int64(len(page))
	if size%(1<<20) == 0 {
		if free, known := space.Free(o.dir); known && free < size+2<<20 {
			return fmt.Errorf("the application has overwritten %d MB during the snapshot, and %s has only %d MB free; "+
				"free some space there, or pause heavy writes until the snapshot is archived",
				(size+overwrittenInMemory)>>20, o.dir, free>>20)
		}
	}
	if o.file == nil {
		if o.file, err = durable.Nameless(o.dir); err != nil {
			return err
		}
	}
	_, err = o.file.WriteAt(page, size)
	return err
}

// restore puts the snapshot's images into buf, which holds consecutive current pages.
func (o *overwritten) restore(first uint32, buf []byte) error {
	for page := range slices.Chunk(buf, int(o.pageSize)) {
		if err := o.restorePage(first, page); err != nil {
			return err
		}
		first++
	}
	return nil
}

// restorePage locks for one page at a time, because capture waits for the lock.
func (o *overwritten) restorePage(no uint32, page []byte) (err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	switch slot, saved := o.slots[no]; {
	case o.err != nil || !saved:
		return o.err
	case int(slot) < len(o.memory):
		copy(page, o.memory[slot])
	default:
		_, err = o.file.ReadAt(page, int64(int(slot)-len(o.memory))*int64(len(page)))
	}
	return err
}

// forgive forgets that the set is incomplete.
func (o *overwritten) forgive() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.err = nil
}

// close releases the pages. Later reads fail with why.
func (o *overwritten) close(why error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.err, o.memory = why, nil
	if o.file != nil {
		_ = o.file.Close() // it is a temporary file
	}
}

// failure returns the reason why the set is incomplete, or nil.
func (o *overwritten) failure() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.err
}

// Group is the state that the reads of one database share. The zero value is ready to use, also concurrently.
type Group struct {
	sets sync.Map     // of *overwritten
	open atomic.Int32 // the number of sets
	// failed makes the next read keep its transaction, which may succeed where a set has failed.
	failed  atomic.Bool
	closing atomic.Bool
}

// SetClosing records whether the database is waiting to close. Meanwhile, reads that hold a transaction fail.
func (g *Group) SetClosing(closing bool) { g.closing.Store(closing) }

// Closing reports whether the database is waiting to close.
func (g *Group) Closing() bool { return g.closing.Load() }

// Saving reports whether a read depends on [Group.Save]. Checkpoints must then stop at the last saved commit.
func (g *Group) Saving() bool { return g.open.Load() > 0 }

var errOverwritten = errors.New("a checkpoint overwrote a page before the snapshot had saved it")

// Save stores the pages that txn overwrites or truncates. table and previous describe the database before txn. A page
// that previous cannot supply fails the read, not the transaction.
func (g *Group) Save(txn *walstream.Txn, table *pagesum.Table, previous func(no uint32, dst []byte) bool) error {
	read := func(no uint32, dst []byte) error {
		if !previous(no, dst) {
			return errOverwritten
		}
		return nil
	}
	save := func(no uint32) {
		for set := range g.sets.Range {
			if o := set.(*overwritten); o.has(no, table.Get(no)) {
				o.save(no, read)
			}
		}
	}
	for p, err := range txn.Pages {
		if err != nil {
			return err
		}
		save(p.No)
	}
	for no := table.PageCount(); no > txn.PageCount; no-- {
		save(no)
	}
	return nil
}
