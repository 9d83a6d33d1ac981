package voterlog

import (
	"context"
	"crypto/rand"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/cluster/archivevoter"
	"github.com/lsnode/lsnode/walstream"
)

// Log is what is needed of a node's log; *txlog.Log has it.
type Log interface {
	Durable(db string) walstream.Position
	Floor(db string, limit walstream.Position) (walstream.Position, bool)
	Records(db string, after walstream.Position) iter.Seq2[[]byte, error]
}

// Config is what a maker works with.
type Config struct {
	Log Log
	// Put writes an object that the record is to name, durable on return.
	Put func(ctx context.Context, key string, body store.Body) error
	// From returns from which position on the voter has to hold a database: the archive
	// has all before it, in this term's line. Zero: it has nothing on which this host's log
	// goes on.
	From func(db string) walstream.Position
	// Whole returns a database as one transaction from nothing, once this host has that on disk.
	// done is called after its pages were walked over.
	Whole func(ctx context.Context, db string) (txn *walstream.Txn, done func() error, err error)
	// Archived returns up to where the archive has a database for sure.
	Archived func(db string) walstream.Position
	// Publish creates an object with the key of who restores the archive, which can read it, and
	// nobody else.
	Publish func(ctx context.Context, key string, reader []byte) error
	ID      string // the voter's
	Key     []byte // what it seals with
}

// Bounds on what a record has to carry.
const (
	maxInline  = 32 << 10 // of one part
	minObject  = 1 << 10  // an object for less is dearer, also with thousands of databases
	allInline  = 256 << 10
	maxPart    = 4 << 20 // of an object, before it is packed
	keptParts  = 100     // of a database, that the archive has already
	keptObject = 64 << 20
)

// Maker makes the tails of one term. It is safe for concurrent use.
type Maker struct {
	cfg Config

	mu     sync.Mutex
	tails  map[string]archivevoter.Tail // guarded by mu; complete parts only
	making map[string]chan struct{}
	wholes chan struct{} // full while enough whole databases are sent

	publishing sync.Mutex
	published  string // key of the object with the key of who restores; guarded by publishing
}

// NewMaker returns the maker of a term.
func NewMaker(cfg Config) *Maker {
	return &Maker{cfg: cfg, tails: map[string]archivevoter.Tail{}, making: map[string]chan struct{}{},
		wholes: make(chan struct{}, wholeAtOnce)}
}

// Voter returns the ID of the voter that it works for.
func (m *Maker) Voter() string { return m.cfg.ID }

// Prepare makes the tail of a database reach as far as this host's disk does. held is what the
// voter has of it. term bounds the work, ctx the wait for another call that is at it.
func (m *Maker) Prepare(ctx, term context.Context, db string, held archivevoter.Tail) error {
	release, err := m.enter(ctx, db)
	if err != nil {
		return err
	}
	defer release()
	m.mu.Lock()
	t, ok := m.tails[db]
	m.mu.Unlock()
	if !ok {
		t = m.begin(db, held)
	}
	if t.End().IsZero() {
		if t, err = m.whole(term, db); err != nil {
			return fmt.Errorf("hold all of %s in the archive's vote: %w", db, err)
		}
	}
	t = m.trim(db, t)
	parts, err := m.parts(term, db, t.End())
	if err != nil {
		m.mu.Lock()
		delete(m.tails, db) // it begins anew, from where the archive is then
		m.mu.Unlock()
		return fmt.Errorf("hold %s in the archive's vote: %w", db, err)
	}
	t.Parts = append(slices.Clip(t.Parts), parts...)
	if t.Open, err = m.open(term, db, t); err != nil {
		return fmt.Errorf("hold %s in the archive's vote for who restores it: %w", db, err)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.tails[db] = t
	return nil
}

// enter lets one at a time work on a database.
func (m *Maker) enter(ctx context.Context, db string) (release func(), err error) {
	m.mu.Lock()
	turn := m.making[db]
	if turn == nil {
		turn = make(chan struct{}, 1)
		m.making[db] = turn
	}
	m.mu.Unlock()
	select {
	case turn <- struct{}{}:
		return func() { <-turn }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// begin returns where a tail begins: with what the voter has, if this log goes on there and
// all can be read by who restores, so that nothing is sent twice, else at what the archive has.
func (m *Maker) begin(db string, held archivevoter.Tail) archivevoter.Tail {
	end := held.End()
	closed := slices.ContainsFunc(m.lacking(db, held).Parts,
		func(p archivevoter.Part) bool { return p.Object != "" && p.Copy == "" })
	if at, ok := m.cfg.Log.Floor(db, end); !end.IsZero() && ok && at == end && !closed {
		return held
	}
	return archivevoter.Tail{Archived: m.cfg.From(db)}
}

// trim leaves out what the archive has, but for the newest of it.
func (m *Maker) trim(db string, t archivevoter.Tail) archivevoter.Tail {
	archived := m.cfg.Archived(db)
	done, size := 0, int64(0)
	for _, p := range t.Parts {
		if p.To.Compare(archived) <= 0 {
			done++
		}
		size += p.Size
	}
	// all parts of a transaction
	for done > 0 && (len(t.Parts) > keptParts || size > keptObject || t.Parts[0].To == t.Archived) {
		size -= t.Parts[0].Size
		t.Archived, t.Parts = t.Parts[0].To, t.Parts[1:]
		done--
	}
	return t
}

// inline returns how many bytes all tails have in the record.
func (m *Maker) inline() (n int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, t := range m.tails {
		for _, p := range t.Parts {
			n += len(p.Data)
		}
	}
	return n
}

// parts returns what the log has after a position.
func (m *Maker) parts(ctx context.Context, db string, after walstream.Position) (parts []archivevoter.Part, err error) {
	goal := m.cfg.Log.Durable(db)
	if goal.Compare(after) <= 0 {
		return nil, nil
	}
	var buf []byte
	whole := 0 // parts that end with a transaction
	for b, err := range m.cfg.Log.Records(db, after) {
		if err != nil {
			return nil, err
		}
		record, err := walstream.DecodeRecord(b)
		if err != nil {
			return nil, err
		}
		buf = append(buf, b...)
		if len(buf) >= maxPart {
			part, err := m.object(ctx, db, buf)
			if err != nil {
				return nil, err
			}
			parts, buf = append(parts, part), nil
		}
		if !record.Last {
			continue
		}
		for ; whole < len(parts); whole++ { // also those that end within it: without it they are nothing
			parts[whole].To = record.Post
		}
		if after = record.Post; after.Compare(goal) >= 0 {
			break // what follows is not on disk yet
		}
	}
	if len(buf) == 0 {
		return parts, nil
	}
	last := archivevoter.Part{Data: buf}
	if len(buf) > maxInline || len(buf) > minObject && m.inline()+len(buf) > allInline {
		if last, err = m.object(ctx, db, buf); err != nil {
			return nil, err
		}
	}
	last.To = after
	return append(parts, last), nil
}

// object writes records beside the voter's: for the members, and for who restores.
func (m *Maker) object(ctx context.Context, db string, records []byte) (archivevoter.Part, error) {
	part := archivevoter.Part{Object: archivevoter.Folder(m.cfg.ID) + db + "/" + rand.Text()}
	part.Copy = part.Object + ".open"
	sealed, err := archivevoter.Seal(m.cfg.Key, []byte(part.Object), records)
	if err != nil {
		return part, err
	}
	part.Size = int64(len(sealed))
	opened, err := archivevoter.Seal(readerKey(m.cfg.Key), []byte(part.Copy), records)
	if err != nil {
		return part, err
	}
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return m.cfg.Put(ctx, part.Object, store.Bytes(sealed)) })
	group.Go(func() error { return m.cfg.Put(ctx, part.Copy, store.Bytes(opened)) })
	return part, group.Wait()
}

// Held returns what the record is to hold, given what it does: no less than that. It does
// not block.
func (m *Maker) Held(old archivevoter.Held) archivevoter.Held {
	m.mu.Lock()
	defer m.mu.Unlock()
	next := make(archivevoter.Held, len(old)+len(m.tails))
	maps.Copy(next, old)
	for db, t := range m.tails {
		if t.End().Compare(next[db].End()) >= 0 {
			next[db] = t
		}
	}
	return next
}

// Unneeded returns those of some keys beside the record that nothing needs any more: neither the
// record as it is, nor the one that is about to be written, nor what is being sent.
func (m *Maker) Unneeded(keys []string, held archivevoter.Held) []string {
	m.publishing.Lock()
	reader := m.published
	m.publishing.Unlock()
	m.mu.Lock()
	defer m.mu.Unlock()
	named := Named(held)
	maps.Copy(named, Named(m.tails))
	named[reader] = true
	return slices.DeleteFunc(slices.Clone(keys), func(key string) bool {
		db, _, _ := strings.Cut(strings.TrimPrefix(key, archivevoter.Folder(m.cfg.ID)), "/")
		return named[key] || len(m.making[db]) > 0 || archivevoter.IsContent(m.cfg.ID, key)
	})
}

// Covers tells whether a record holds positions.
func Covers(held archivevoter.Held, positions map[string]walstream.Position) bool {
	for db, pos := range positions {
		if end := held[db].End(); end.Epoch != pos.Epoch || end.TXID < pos.TXID {
			return false
		}
	}
	return true
}
