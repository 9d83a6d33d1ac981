package voterlog

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"net"
	"os"
	"time"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/cluster/archivevoter"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/durable"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/pull"
	"github.com/lsnode/lsnode/walstream/txlog"
)

// Source serves one database from what the archive voter holds: it answers pulls as another node does.
type Source struct {
	Database string
	Tail     archivevoter.Tail
	Key      []byte // what the voter seals with
	// Get opens an object that the record names.
	Get func(ctx context.Context, key string) (io.ReadCloser, store.Object, error)
	// Archived returns the database at the newest point that the archive has.
	Archived func(ctx context.Context) (*Copy, error)
	Dir      string // for a whole database that the voter holds
}

// Dialer returns connections to a server of pulls in this process. Each ends with ctx.
func (s *Source) Dialer(ctx context.Context) (pull.Dialer, error) {
	server, err := pull.NewServer(pull.ServerConfig{Log: &reader{ctx: ctx, s: s},
		Snapshot: func(ctx context.Context, _ string) (*pull.Snapshot, error) { return s.snapshot(ctx) }})
	if err != nil {
		return nil, err
	}
	return func(context.Context) (net.Conn, error) {
		own, other := newPipe()
		go func() { _ = server.Serve(ctx, other) }() // ends with the connection; who pulls is told what went wrong
		return own, nil
	}, nil
}

// pipe is an end of [net.Pipe] that takes deadlines after the other end is closed, as a connection
// does: what came before may be read still.
type pipe struct{ net.Conn }

func newPipe() (own, other net.Conn) {
	a, b := net.Pipe()
	return pipe{a}, pipe{b}
}

// SetReadDeadline implements [net.Conn].
func (p pipe) SetReadDeadline(t time.Time) error {
	if err := p.Conn.SetReadDeadline(t); !errors.Is(err, io.ErrClosedPipe) {
		return err
	}
	return nil // the next read says what is closed
}

// Copy is a database in a file without a name, as it is after a transaction.
type Copy struct {
	File   *os.File
	Header walstream.Header
	Table  *pagesum.Table // nil: it has nothing yet
}

// snapshot makes the database as it is at the tail's end. What the archive has is older than
// what a host may have acknowledged, whose log must not go back.
func (s *Source) snapshot(ctx context.Context) (_ *pull.Snapshot, err error) {
	c, err := s.base(ctx)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, c.File.Close())
		}
	}()
	at := c.Header.Post
	// An epoch that has begun changes no page.
	same := func(p walstream.Position) bool { return p.TXID == at.TXID && p.Checksum == at.Checksum }
	follows := same(s.Tail.Archived)
	for r, err := range s.records(ctx) {
		if err != nil {
			return nil, err
		}
		if !follows {
			follows = r.Last && same(r.Post)
			continue
		}
		if r.Kind != walstream.KindPages {
			continue
		}
		if err := c.write(r.Header, r.Pages); err != nil {
			return nil, err
		}
	}
	if !follows {
		return nil,
			fmt.Errorf("the archive ends at %s, and what its vote holds of %s begins at %s: something is missing there", at,
				s.Database, s.Tail.Archived)
	}
	c.Header.Post = s.Tail.End()
	if c.Table == nil || c.Table.Checksum() != c.Header.Post.Checksum {
		return nil, fmt.Errorf("the archive and its vote do not have %s as it was at %s", s.Database, c.Header.Post)
	}
	return pull.SnapshotIn(c.File, c.Header, c.Table), nil
}

// base returns what the tail follows.
func (s *Source) base(ctx context.Context) (*Copy, error) {
	if s.Tail.Archived.IsZero() {
		return newCopy(s.Dir)
	}
	return s.Archived(ctx)
}

// newCopy returns one that has nothing yet.
func newCopy(dir string) (*Copy, error) {
	f, err := durable.Nameless(dir)
	if err != nil {
		return nil, err
	}
	return &Copy{File: f}, nil
}

// write changes the pages that a transaction has, or a part of one.
func (c *Copy) write(h walstream.Header, pages walstream.Pages) error {
	if c.Table == nil || c.Table.PageSize() != h.PageSize {
		c.Table = pagesum.New(h.PageSize)
	}
	c.Table.Resize(h.PageCount)
	c.Header = h
	for p, err := range pages {
		if err != nil {
			return err
		}
		if _, err := c.File.WriteAt(p.Data, int64(p.No-1)*int64(h.PageSize)); err != nil {
			return err
		}
		c.Table.Set(p.No, pagesum.Page(p.No, p.Data))
	}
	return nil
}

// record is one of a tail, decoded.
type record struct {
	*walstream.Record
	encoded []byte
}

// records walks over all records of the tail. It ends with the first error.
func (s *Source) records(ctx context.Context) iter.Seq2[record, error] {
	return func(yield func(record, error) bool) {
		for _, part := range s.Tail.Parts {
			data, err := s.read(ctx, part)
			for err == nil && len(data) > 0 {
				var size int
				if size, err = walstream.RecordSize(data); err == nil && size > len(data) {
					err = walstream.ErrTorn
				}
				if err != nil {
					break
				}
				if r, err := walstream.DecodeRecord(data[:size]); !yield(record{r, data[:size]}, err) || err != nil {
					return
				}
				data = data[size:]
			}
			if err != nil {
				yield(record{}, fmt.Errorf("read what the archive's vote holds of %s: %w", s.Database, err))
				return
			}
		}
	}
}

func (s *Source) read(ctx context.Context, part archivevoter.Part) ([]byte, error) {
	if part.Object == "" {
		return part.Data, nil
	}
	body, _, err := s.Get(ctx, part.Object)
	if err != nil {
		return nil, err
	}
	sealed, err := io.ReadAll(io.LimitReader(body, 2*maxObject))
	if err = errors.Join(err, body.Close()); err != nil {
		return nil, err
	}
	return archivevoter.Open(s.Key, []byte(part.Object), sealed, maxObject)
}

// maxObject bounds what an object unpacks to.
const maxObject = wholePart + walstream.MaxRecordSize

// reader is the tail as a log. It implements [pull.Log].
type reader struct {
	ctx context.Context
	s   *Source
}

var _ pull.Log = (*reader)(nil)

// Databases implements [pull.Log].
func (r *reader) Databases() []string { return []string{r.s.Database} }

// First implements [pull.Log].
func (r *reader) First(string) walstream.Position { return first(r.s.Tail) }

// Last implements [pull.Log].
func (r *reader) Last(string) walstream.Position { return r.s.Tail.End() }

// Durable implements [pull.Log].
func (r *reader) Durable(db string) walstream.Position { return r.Last(db) }

// Notify implements [pull.Log]: nothing is ever appended.
func (r *reader) Notify(string) <-chan struct{} { return nil }

// Records implements [pull.Log].
func (r *reader) Records(db string, after walstream.Position) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		if after.Compare(r.First(db)) < 0 {
			yield(nil, txlog.ErrTruncated)
			return
		}
		at, skipping := r.First(db), false
		for record, err := range r.s.records(r.ctx) {
			if err != nil {
				yield(nil, err)
				return
			}
			if record.First {
				skipping = record.Post.Compare(after) <= 0
				if !skipping && record.Pre == after {
					at = after
				}
			}
			if skipping {
				continue
			}
			if at != after {
				yield(nil, txlog.ErrNotOnLine)
				return
			}
			if !yield(record.encoded, nil) {
				return
			}
		}
	}
}
