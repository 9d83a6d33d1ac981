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
	"github.com/lsnode/lsnode/internal/sys/durable"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/pull"
	"github.com/lsnode/lsnode/walstream/txlog"
)

// Source serves one database's recent commits from the archive voter (the object store that casts the third
// vote). It speaks the protocol of package pull, so a node fetches from it as from another node.
type Source struct {
	Database string
	Tail     archivevoter.Tail
	// Key decrypts the chunks of log records that are downloaded from the object store.
	Key []byte
	// Get opens an object of encrypted log records in the object store.
	Get func(ctx context.Context, key string) (io.ReadCloser, store.Object, error)
	// Archived returns the newest archived state of the database.
	Archived func(ctx context.Context) (*TempDatabase, error)
	// Dir is the directory for a temporary file in which the Source rebuilds the database from a stored
	// snapshot. It is unused if the stored commits continue from the archived database.
	Dir string
}

// Dialer returns a dialer for an in-process pull server that serves s. Its connections end when ctx is
// done.
func (s *Source) Dialer(ctx context.Context) (pull.Dialer, error) {
	server, err := pull.NewServer(pull.ServerConfig{Log: &tailLog{ctx: ctx, s: s},
		Snapshot: func(ctx context.Context, _ string) (*pull.Snapshot, error) { return s.snapshot(ctx) }})
	if err != nil {
		return nil, err
	}
	return func(context.Context) (net.Conn, error) {
		own, other := newPipe()
		// The server goroutine runs until the connection is closed or ctx is done. Its error is ignored,
		// because the client sees the failure too.
		go func() { _ = server.Serve(ctx, other) }()
		return own, nil
	}, nil
}

// pipe wraps one end of a [net.Pipe] so that SetReadDeadline succeeds after the peer closes, as with TCP. An
// error there would stop a buffered reader before it has consumed its data.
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
	return nil // the next read reports that the pipe is closed
}

// TempDatabase is the state of a database after some transaction, stored in an unnamed temporary file.
type TempDatabase struct {
	File   *os.File
	Header walstream.Header
	// Table holds the checksum of each database page. It is nil until the first transaction is written.
	Table *pagesum.Table
}

// The snapshot method builds the newest version of the database for a node that is replacing its replica. It
// applies the archive voter's recent commits on top of the archived database.
//
// The archived database alone is not enough, because it may lack commits that the node has already
// acknowledged.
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
	// Compare positions without the epoch, because a change of epoch modifies no page.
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
			fmt.Errorf("commits are missing: the archive ends at %s, but the archive voter's commits of %s start at %s", at,
				s.Database, s.Tail.Archived)
	}
	c.Header.Post = s.Tail.End()
	if c.Table == nil || c.Table.Checksum() != c.Header.Post.Checksum {
		return nil, fmt.Errorf("neither the archive nor the archive voter has %s at %s", s.Database, c.Header.Post)
	}
	return pull.SnapshotIn(c.File, c.Header, c.Table), nil
}

// The base method returns the database to which the archive voter's recent commits are applied. Normally that
// is the archived database. If those commits start with a full snapshot, it is an empty database.
func (s *Source) base(ctx context.Context) (*TempDatabase, error) {
	if s.Tail.Archived.IsZero() {
		return newTempDatabase(s.Dir)
	}
	return s.Archived(ctx)
}

// newTempDatabase returns an empty TempDatabase in dir.
func newTempDatabase(dir string) (*TempDatabase, error) {
	f, err := durable.Nameless(dir)
	if err != nil {
		return nil, err
	}
	return &TempDatabase{File: f}, nil
}

// write applies the pages of a transaction to the file. A large transaction may be applied in several calls.
func (c *TempDatabase) write(h walstream.Header, pages walstream.Pages) error {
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

// record is one transaction log record, in decoded and encoded form.
type record struct {
	*walstream.Record
	encoded []byte
}

// records iterates over the log records that s serves, downloading them as needed. It stops after the first
// error.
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
				yield(record{}, fmt.Errorf("read the archive voter's commits of %s: %w", s.Database, err))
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

// maxObject limits the decompressed size of an object that holds log records.
const maxObject = snapshotPartSize + walstream.MaxRecordSize

// tailLog implements [pull.Log] for commits in an object store, so that a node can fetch them as if from
// another node.
type tailLog struct {
	ctx context.Context
	s   *Source
}

var _ pull.Log = (*tailLog)(nil)

// Databases implements [pull.Log].
func (r *tailLog) Databases() []string { return []string{r.s.Database} }

// First implements [pull.Log].
func (r *tailLog) First(string) walstream.Position { return firstPosition(r.s.Tail) }

// Last implements [pull.Log].
func (r *tailLog) Last(string) walstream.Position { return r.s.Tail.End() }

// Durable implements [pull.Log].
func (r *tailLog) Durable(db string) walstream.Position { return r.Last(db) }

// Notify implements [pull.Log]. It returns nil because a tailLog never grows.
func (r *tailLog) Notify(string) <-chan struct{} { return nil }

// Records implements [pull.Log].
func (r *tailLog) Records(db string, after walstream.Position) iter.Seq2[[]byte, error] {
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
				yield(nil, txlog.ErrNotOnTimeline)
				return
			}
			if !yield(record.encoded, nil) {
				return
			}
		}
	}
}
