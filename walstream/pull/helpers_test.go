package pull

import (
	"context"
	"encoding/binary"
	"fmt"
	mathrand "math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/internal/wiretest"
	"github.com/lsnode/lsnode/walstream/pagesum"
)

// memDB is an in-memory database that provides snapshots. Each page is generated from a seed, so large
// databases need little memory.
type memDB struct {
	mu          sync.Mutex
	pageSize    uint32
	position    walstream.Position
	seeds       []uint64 // seeds[i] generates page i+1
	table       *pagesum.Table
	opened      atomic.Int64 // number of open snapshots
	corruptPage uint32       // number of a page that snapshots return corrupted, or 0
}

func newMemDB(r *mathrand.Rand, pageSize uint32, pages int) *memDB {
	d := &memDB{pageSize: pageSize, table: pagesum.New(pageSize)}
	d.seeds = make([]uint64, pages)
	for i := range d.seeds {
		d.seeds[i] = r.Uint64()
		d.table.Set(uint32(i+1), d.sum(uint32(i+1), d.seeds[i]))
	}
	d.position = walstream.Position{Epoch: 1, TXID: 1, Checksum: d.table.Checksum()}
	return d
}

func (d *memDB) sum(no uint32, seed uint64) walstream.Checksum {
	buf := make([]byte, d.pageSize)
	fill(buf, seed)
	return pagesum.Page(no, buf)
}

// fill generates a page from a seed. About one page in eight is incompressible.
func fill(buf []byte, seed uint64) {
	n := 16
	if seed%8 == 0 {
		n = len(buf)
	}
	clear(buf)
	for i := 0; i < n; i += 8 {
		seed = seed*6364136223846793005 + 1442695040888963407
		binary.LittleEndian.PutUint64(buf[i:], seed^seed>>29)
	}
}

// change simulates one transaction that gives the listed pages new random content.
func (d *memDB) change(r *mathrand.Rand, pages ...uint32) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, no := range pages {
		d.seeds[no-1] = r.Uint64()
		d.table.Set(no, d.sum(no, d.seeds[no-1]))
	}
	d.position.TXID++
	d.position.Checksum = d.table.Checksum()
}

func (d *memDB) resize(pages int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.seeds = d.seeds[:pages]
	d.table.Resize(uint32(pages))
	d.position.TXID++
	d.position.Checksum = d.table.Checksum()
}

func (d *memDB) snapshot(_ context.Context, db string) (*Snapshot, error) {
	if db != "db" {
		return nil, fmt.Errorf("%w: %s", ErrUnknownDatabase, db)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	seeds := slices.Clone(d.seeds)
	d.opened.Add(1)
	return &Snapshot{
		Position: d.position, PageSize: d.pageSize, PageCount: uint32(len(seeds)), Sums: d.table.Clone(),
		ReadPages: func(first uint32, buf []byte) error {
			for no := first; len(buf) > 0; no++ {
				fill(buf[:d.pageSize], seeds[no-1])
				if no == d.corruptPage {
					buf[100] ^= 1
				}
				if no == 1 {
					// Simulate a read-only replica, which has the value 76 in byte 18 of its database header.
					// The server must restore the normal value before it sends the page.
					buf[18] = 76
				}
				buf = buf[d.pageSize:]
			}
			return nil
		},
		Close: func() error { d.opened.Add(-1); return nil },
	}, nil
}

// check verifies that applying the transaction x to a replica yields the current database. The own argument
// holds the replica's page checksums before x.
func (d *memDB) check(t testing.TB, own *pagesum.Table, x *walstream.Txn) {
	t.Helper()
	d.mu.Lock()
	defer d.mu.Unlock()
	if x.Post != d.position || x.PageSize != d.pageSize || int(x.PageCount) != len(d.seeds) {
		t.Fatalf("repaired to %v, %d pages of %d; want %v, %d", x.Post, x.PageCount, x.PageSize, d.position, len(d.seeds))
	}
	result := own.Clone()
	result.Resize(x.PageCount)
	want := make([]byte, d.pageSize)
	for p, err := range x.Pages {
		if err != nil {
			t.Fatal(err)
		}
		fill(want, d.seeds[p.No-1])
		if p.No == 1 {
			want[18] = 2
		}
		if string(p.Data) != string(want) {
			t.Fatalf("page %d differs", p.No)
		}
		result.Set(p.No, pagesum.Page(p.No, p.Data))
	}
	if result.Checksum() != d.position.Checksum {
		t.Fatalf("checksum %v, want %v", result.Checksum(), d.position.Checksum)
	}
}

// serve runs a Server with cfg on a TLS port, and returns the port and a client for it.
func serve(t testing.TB, cfg ServerConfig) (*wiretest.Port, *Client) {
	t.Helper()
	if cfg.Log == nil {
		cfg.Log = wiretest.NewMemLog("db")
	}
	if cfg.Snapshot == nil {
		cfg.Snapshot = func(_ context.Context, db string) (*Snapshot, error) {
			return nil, fmt.Errorf("%w: %s", ErrUnknownDatabase, db)
		}
	}
	s, err := NewServer(cfg)
	if err != nil {
		t.Fatal(err)
	}
	p := wiretest.Listen(t)
	p.Serve(t, s.Serve)
	return p, NewClient(ClientConfig{Dial: p.Dial, Stall: cfg.Stall})
}

func spool(t testing.TB, dir string) *Spool {
	t.Helper()
	s, err := OpenSpool(dir, "db")
	if err != nil {
		t.Fatal(err)
	}
	return s
}
