package pull

import (
	"context"
	"errors"
	"maps"
	mathrand "math/rand/v2"
	"net"
	"slices"
	"testing"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/internal/wiretest"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/txlog"
)

// loggedDB is a memDB whose changes are also in a transaction log.
type loggedDB struct {
	*memDB
	log *txlog.Log
}

func newLoggedDB(t *testing.T, r *mathrand.Rand, pages int) *loggedDB {
	d := &loggedDB{newMemDB(r, 4096, pages), openLog(t)}
	if err := d.log.Base(&walstream.Header{Database: "db", Kind: walstream.KindBase, Post: d.position}); err != nil {
		t.Fatal(err)
	}
	return d
}

// commit resizes the database to count pages, and writes the given pages and all new ones. It never writes page 1.
func (d *loggedDB) commit(t *testing.T, r *mathrand.Rand, count int, pages ...uint32) {
	t.Helper()
	pre, written := d.position, map[uint32]bool{}
	for _, no := range pages {
		written[no] = true
	}
	for len(d.seeds) < count {
		d.seeds = append(d.seeds, 0)
		written[uint32(len(d.seeds))] = true
	}
	d.resize(count)
	order := slices.Sorted(maps.Keys(written))
	d.change(r, order...)
	x := &walstream.Txn{Header: walstream.Header{Database: "db", Kind: walstream.KindPages, PageSize: d.pageSize,
		PageCount: uint32(count), Pre: pre, Post: d.position}}
	x.Pages = func(yield func(walstream.Page, error) bool) {
		buf := make([]byte, d.pageSize)
		for _, no := range order {
			if fill(buf, d.seeds[no-1]); !yield(walstream.Page{No: no, Data: buf}, nil) {
				return
			}
		}
	}
	if err := d.log.Append(x, nil); err != nil {
		t.Fatal(err)
	}
}

// A merge has the effect of the transactions that it replaces, also if the database shrinks and grows, and sends each
// page once.
func TestMergeSendsEachPageOnce(t *testing.T) {
	r := wiretest.Seeded(t)
	d := newLoggedDB(t, r, 100)
	_, c := serve(t, ServerConfig{Log: d.log})
	for round := range 5 {
		own, after := d.table.Clone(), d.position
		for i := range 200 {
			count := len(d.seeds)
			if i%40 == 20 {
				count = 50 + r.IntN(1000) // large enough for several records
			}
			d.commit(t, r, count, 2+r.Uint32N(40), 2+r.Uint32N(uint32(count)-1))
		}
		b, err := c.Backlog(t.Context(), Since{Database: "db", After: after})
		if err != nil || b.End != d.position || b.MergedBytes >= b.Bytes || b.LargeBytes > b.Bytes {
			t.Fatalf("round %d: backlog %+v, %v; the log ends at %v", round, b, err, d.position)
		}
		s := spool(t, t.TempDir())
		x, err := c.Merge(t.Context(), Repair{Database: "db", Have: own, PageSize: 4096, Spool: s}, after, b.End)
		if err != nil {
			t.Fatal(err)
		}
		d.check(t, own, x)
		if err := s.Remove(); err != nil {
			t.Fatal(err)
		}
	}
}

// The reported size is what crosses the connection, and a merge ends at the requested position.
func TestMergeSendsTheMeasuredBytes(t *testing.T) {
	r := wiretest.Seeded(t)
	d := newLoggedDB(t, r, 200)
	port, _ := serve(t, ServerConfig{Log: d.log})
	received := 0
	c := NewClient(ClientConfig{Dial: func(ctx context.Context) (net.Conn, error) {
		conn, err := port.Dial(ctx)
		return readCounter{conn, &received}, err
	}})
	own, after := d.table.Clone(), d.position
	for i := range uint32(2000) {
		d.commit(t, r, 200, 2+i%199)
	}
	until := d.position
	d.commit(t, r, 200, 7)
	b, err := c.Backlog(t.Context(), Since{Database: "db", After: after, Until: until})
	if err != nil || b.End != until || b.LargeBytes != 0 {
		t.Fatalf("backlog %+v, %v; want the end %v", b, err, until)
	}
	s := spool(t, t.TempDir())
	defer s.Close()
	x, err := c.Merge(t.Context(), Repair{Database: "db", Have: own, PageSize: 4096, Spool: s}, after, until)
	if err != nil || x.Post != until {
		t.Fatalf("merged %v, %v; want %v", x, err, until)
	}
	if extra := int64(received) - b.MergedBytes; extra < 0 || extra > 1000 || s.Held() != 199 {
		t.Errorf("received %d bytes and %d pages for %+v", received, s.Held(), b)
	}
}

type readCounter struct {
	net.Conn
	n *int
}

func (c readCounter) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	*c.n += n
	return n, err
}

func TestMergeErrors(t *testing.T) {
	r := wiretest.Seeded(t)
	d := newLoggedDB(t, r, 20)
	_, c := serve(t, ServerConfig{Log: d.log})
	own, after := d.table.Clone(), d.position
	d.commit(t, r, 20, 2, 3)
	damaged, other := own.Clone(), after
	damaged.Set(9, pagesum.Page(9, make([]byte, 4096)))
	other.Checksum++
	for name, tt := range map[string]struct {
		own   *pagesum.Table
		after walstream.Position
		want  error
	}{
		"an unwritten page differs": {damaged, after, ErrChecksum},
		"another timeline":          {own, other, txlog.ErrNotOnTimeline},
		"before the log":            {own, walstream.Position{Epoch: 1}, txlog.ErrTruncated},
		"nothing to merge":          {own, d.position, ErrPeer},
	} {
		s := spool(t, t.TempDir())
		_, err := c.Merge(t.Context(), Repair{Database: "db", Have: tt.own, PageSize: 4096, Spool: s}, tt.after, d.position)
		if !errors.Is(err, tt.want) {
			t.Errorf("%s: %v, want %v", name, err, tt.want)
		}
		s.Close()
	}
	if _, err := c.Backlog(t.Context(), Since{Database: "other"}); !errors.Is(err, ErrUnknownDatabase) {
		t.Errorf("unknown database: %v", err)
	}
}

// Pages of different sizes cannot be merged, so a backlog ends before the page size changes.
func TestBacklogEndsBeforeANewPageSize(t *testing.T) {
	r := wiretest.Seeded(t)
	d := newLoggedDB(t, r, 20)
	_, c := serve(t, ServerConfig{Log: d.log})
	after := d.position
	d.commit(t, r, 20, 2)
	until := d.position
	d.pageSize = 8192
	d.commit(t, r, 20, 2)
	if b, err := c.Backlog(t.Context(), Since{Database: "db", After: after}); err != nil || b.End != until {
		t.Errorf("backlog %+v, %v; want the end %v", b, err, until)
	}
}
