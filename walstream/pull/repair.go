package pull

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"time"

	"github.com/lsnode/lsnode/internal/sys/space"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/internal/wire"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// ErrChecksum means that the repaired replica would not have the serving node's database checksum. Either the
// caller's page checksums or the serving node's are wrong.
var ErrChecksum = errors.New("database checksum mismatch")

// Repair describes a request to fetch database pages from another node. An existing replica receives the pages
// that are missing or different, and a new replica receives all pages.
type Repair struct {
	Database string
	// Have is the checksum table of the caller's replica. It must not change until Repair returns. Leave it nil
	// to seed a new replica.
	Have Sums
	// PageSize is the page size of the caller's replica. If the serving node's page size differs, none of the
	// replica's pages are reused. Leave it zero to seed a new replica.
	PageSize uint32
	// Spool stores the received pages. Up-to-date pages that it already holds are not fetched again. Required.
	Spool *Spool
	// Progress, if set, is called periodically. It must not block.
	Progress func(Progress)
}

// Progress describes how far a repair has advanced.
type Progress struct {
	// Done is the number of pages that are up to date so far. Total is the number of pages in the database.
	Done, Total uint32
	Received    uint64 // pages received by this call to Repair; a page received twice counts twice
}

// maxEmptyRetries limits retries that make no progress. [Client.Repair] gives up once this many retries in a
// row have received no page.
const maxEmptyRetries = 3

// Repair fetches the pages that the caller's replica needs in order to equal the serving node's database. It
// finds them by comparing page checksums. Before it returns, it verifies that applying them will give the
// replica the node's database checksum.
//
// The pages are returned as one transaction that ends at the node's position. Repair does not know the
// replica's position, so the caller must set the transaction's Pre field. The pages are stored on disk in
// q.Spool, and can be iterated repeatedly until q.Spool is closed.
//
// If the connection breaks or the node ends a slow transfer, Repair retries for as long as attempts make
// progress. After an error q.Spool retains the received pages, so the caller can resume with any node.
//
// Errors include [ErrUnknownDatabase], [ErrBusy], [ErrPeer], [ErrProtocol], [ErrLocal], network errors, ctx's
// cause and [ErrChecksum]. After ErrChecksum the caller should rescan its replica or use another node.
func (c *Client) Repair(ctx context.Context, q Repair) (*walstream.Txn, error) {
	if q.Spool == nil || q.Spool.database != q.Database {
		return nil, fmt.Errorf("repair %s: no spool for this database", q.Database)
	}
	a := &repairReceiver{q: q, log: c.cfg.Logger}
	request := repairRequest{database: q.Database}
	for emptyRetries := 0; ; emptyRetries++ {
		before := a.received
		err := c.request(ctx, frameRepair, request.encode(), a.run)
		if err == nil {
			return a.txn(), nil
		}
		if a.received > before {
			emptyRetries = 0
		}
		if errors.Is(err, ErrExpired) && request.expired < math.MaxUint8 {
			request.expired++
		}
		if ctx.Err() != nil || !retryable(err) || emptyRetries >= maxEmptyRetries {
			return nil, fmt.Errorf("repair %s: %w", q.Database, err)
		}
		c.cfg.Logger.Info("resuming repair after an interruption", "database", q.Database,
			"received", a.received, "error", err)
		select {
		case <-time.After(50 * time.Millisecond << emptyRetries):
		case <-ctx.Done():
		}
	}
}

// retryable reports whether Repair should retry with the same node after err.
func retryable(err error) bool {
	if _, remote := errors.AsType[*RemoteError](err); remote {
		return errors.Is(err, ErrExpired)
	}
	permanent := []error{ErrChecksum, ErrProtocol, ErrLocal, walstream.ErrVersion}
	return !slices.ContainsFunc(permanent, func(one error) bool { return errors.Is(err, one) })
}

// ErrLocal means that the received pages could not be written to the local [Spool].
var ErrLocal = errors.New("local spool failed")

// repairReceiver is the client side of one repair, which may span several connections.
type repairReceiver struct {
	log      *slog.Logger
	q        Repair
	received uint64
	// unordered is set if page numbers ascend only within a frame, as in the response to [Client.Merge].
	unordered bool

	// The remaining fields belong to the current connection, and are reset for each retry.
	l      *link
	header walstream.Header // describes the node's snapshot
	have   overlay          // page checksums of the caller's replica, updated with the pages received
	last   uint32           // number of the last page received; 0 if none
}

// run makes one attempt at the repair over the connection l.
func (a *repairReceiver) run(l *link) error {
	if err := a.begin(l); err != nil {
		return err
	}
	ranges := rangeCount(a.header.PageCount)
	for first := uint32(0); first < ranges; {
		n := min(windowRanges, ranges-first)
		if err := a.window(first, int(n)); err != nil {
			return err
		}
		first += n
		a.report(rangeLast(first-1, a.header.PageCount))
	}
	if _, err := l.expect(frameEnd, maxControl); err != nil {
		return err
	}
	return a.verify()
}

// begin receives and validates the header of the server's snapshot and prepares the spool (the on-disk store of received
// pages) for this attempt.
func (a *repairReceiver) begin(l *link) error {
	a.l = l
	payload, err := l.expect(frameSnapshot, maxControl)
	if err != nil {
		return err
	}
	if a.header, err = walstream.ParseHeader(payload); err != nil {
		return err
	}
	h := &a.header
	if h.Database != a.q.Database || !sqlitefile.ValidPageSize(h.PageSize) || h.PageCount > pagesum.MaxPages ||
		h.Post.IsZero() {
		return fmt.Errorf("%w: snapshot of %q, %d pages of %d bytes at %v", ErrProtocol, h.Database, h.PageCount, h.PageSize,
			h.Post)
	}
	if a.q.Spool.pageSize != h.PageSize {
		if err := a.q.Spool.reset(h.PageSize); err != nil {
			return fmt.Errorf("%w: %w", ErrLocal, err)
		}
	}
	own := a.q.Have
	if own == nil || a.q.PageSize != h.PageSize {
		own = noSums{}
		err := space.Check(a.q.Spool.dir, (int64(h.PageCount)-int64(a.q.Spool.Held()))*int64(h.PageSize))
		if err != nil && !space.Compresses(a.q.Spool.dir) {
			return fmt.Errorf("%w: %w", ErrLocal, err)
		} else if err != nil { // The spool checks the free space before each write.
			a.log.Warn("the replica fits only if the file system compresses it; trying", "database", h.Database, "reason", err)
		}
	}
	a.have = overlay{own, a.q.Spool, h.PageCount}
	a.last = 0
	return nil
}

// The window method compares part of the local replica with the server's database, and receives the pages that
// differ. Pages are grouped into numbered ranges of a fixed size. The method compares n consecutive ranges,
// starting at the given range number.
func (a *repairReceiver) window(first uint32, n int) error {
	b := binary.BigEndian.AppendUint32(nil, first)
	b = binary.BigEndian.AppendUint16(b, uint16(n))
	for i := range n {
		hash := rangeHash(rangeSums(a.have, first+uint32(i)))
		b = append(b, hash[:]...)
	}
	if err := a.l.sendNow(frameCompare, b); err != nil {
		return err
	}
	payload, err := a.l.expect(frameDiffer, windowRanges/8)
	if err != nil {
		return err
	}
	differ := append(bitmap(nil), payload...)
	if !differ.valid(n) {
		return fmt.Errorf("%w: response of %d bytes for %d ranges", ErrProtocol, len(differ), n)
	}
	for i := range n {
		if !differ.has(i) {
			continue
		}
		no := first + uint32(i)
		if err := a.l.send(frameSums, appendSums(nil, no, rangeSums(a.have, no))); err != nil {
			return err
		}
	}
	if err := a.l.flush(); err != nil {
		return err
	}
	return a.receivePages(rangeLast(first+uint32(n)-1, a.header.PageCount))
}

// receivePages receives pages that the replica needs, and stores them on disk in the [Spool]. It returns when
// the server ends the current batch of pages with frameSettled. It rejects page numbers above upTo.
//
// Even after an error, it writes out the pages received so far, so that a retry need not fetch them again.
func (a *repairReceiver) receivePages(upTo uint32) (err error) {
	defer func() {
		if ferr := a.q.Spool.flush(); ferr != nil {
			err = fmt.Errorf("%w: %w", ErrLocal, ferr)
		}
	}()
	for {
		t, payload, err := a.l.receive(wire.MaxMessage)
		switch {
		case err != nil:
			return err
		case t == frameSettled:
			return nil
		case t == frameError:
			return decodeError(payload)
		case t != framePages:
			return fmt.Errorf("%w: frame of type %d among pages", ErrProtocol, t)
		}
		a.last, err = walstream.Unpack(payload, a.header.PageSize, a.last, upTo, a.storePage)
		if err != nil {
			return err
		}
		if a.unordered {
			a.last = 0
			continue
		}
		a.report(a.last)
	}
}

func (a *repairReceiver) storePage(no uint32, data []byte) error {
	if isLockByte(no, a.header.PageSize) {
		return fmt.Errorf("%w: the lock-byte page was sent", ErrProtocol)
	}
	if err := a.q.Spool.put(no, data); err != nil {
		return fmt.Errorf("%w: %w", ErrLocal, err)
	}
	a.received++
	return nil
}

func (a *repairReceiver) report(done uint32) {
	if a.q.Progress != nil {
		a.q.Progress(Progress{Done: done, Total: a.header.PageCount, Received: a.received})
	}
}

// verify checks that the caller's replica, once updated with the received pages, will have the same
// database checksum as the server's snapshot.
func (a *repairReceiver) verify() error {
	sum := walstream.ChecksumFlag
	for n := range rangeCount(a.header.PageCount) {
		for _, s := range rangeSums(a.have, n) {
			sum = sum.XOR(s)
		}
	}
	if sum != a.header.Post.Checksum {
		return fmt.Errorf("%w: %v, the node has %v", ErrChecksum, sum, a.header.Post)
	}
	return nil
}

func (a *repairReceiver) txn() *walstream.Txn {
	h := a.header
	h.Kind = walstream.KindPages
	return &walstream.Txn{Header: h, Pages: a.q.Spool.walk(h.PageCount)}
}
