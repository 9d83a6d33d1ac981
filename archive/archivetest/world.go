package archivetest

import (
	"bytes"
	"context"
	"fmt"
	"hash/crc32"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/superfly/ltx"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// Origin is the commit time of transaction 0.
var Origin = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)

// World is the archive of one database, together with the transactions from which it was built.
type World struct {
	t        testing.TB
	store    store.Store
	database string
	options  Options
	rng      *rand.Rand
	terms    map[walstream.Epoch]*term
	current  *term
}

// Options configures the database of a World.
type Options struct {
	PageSize uint32 // default 512
	Pages    uint32 // initial size of the database in pages; default 20
	Seed     uint64
	// Litestream makes the World write a Litestream backup at the store's root instead of an lsnode archive.
	// That backup has no manifest, and its objects have only a timestamp as metadata. The database name is
	// ignored.
	Litestream bool
	// Compressible makes every page compress to about half its size.
	Compressible bool
}

// term holds the transactions of one epoch. The branch field is the last TXID that the epoch shares with its
// parent epoch.
type term struct {
	epoch  walstream.Epoch
	parent *term
	branch walstream.TXID
	// commits holds the transactions made in this epoch, without those inherited from earlier epochs.
	commits []commit
	folder  layout.Folder
	table   *pagesum.Table // page checksums after the epoch's last generated transaction
}

// commit is one transaction.
type commit struct {
	size  uint32 // database size in pages
	pages map[uint32][]byte
	sum   walstream.Checksum // database checksum after the transaction
}

// Build calls [New] with the default options.
func Build(t testing.TB, st store.Store, database, script string) *World {
	return New(t, st, database, Options{}, script)
}

// New builds a test archive from a script with one command per line. For example:
//
//	epoch 1
//	snapshot 1
//	raw 2-3 4-6
//	epoch 2 parent 1 branch 3
//	raw 4-5
//
// An "epoch" line starts an epoch. Here, epoch 2 continues from transaction 3 of epoch 1. A "snapshot" line
// writes a snapshot at the given TXID. A "raw" line writes one segment for each TXID range. For compacted
// segments, replace "raw" with the compaction level: 30s, 5m or 1h. With "after" instead of "parent", the manifest
// names no parent.
func New(t testing.TB, st store.Store, database string, o Options, script string) *World {
	t.Helper()
	if o.PageSize == 0 {
		o.PageSize = 512
	}
	if o.Pages == 0 {
		o.Pages = 20
	}
	w := &World{
		t: t, store: st, database: database, options: o,
		rng: rand.New(rand.NewPCG(o.Seed, 77)), terms: map[walstream.Epoch]*term{},
	}
	if o.Litestream {
		w.current = &term{folder: layout.Folder{Directory: st.Directory()}}
		w.terms[0] = w.current
	}
	w.Run(script)
	return w
}

// Run adds to the archive by executing another script; see [New] for the syntax.
func (w *World) Run(script string) {
	w.t.Helper()
	for line := range strings.Lines(script) {
		words := strings.Fields(line)
		if len(words) == 0 {
			continue
		}
		if words[0] == "epoch" {
			w.begin(words)
			continue
		}
		level, ok := levels[words[0]]
		if !ok {
			w.t.Fatalf("script: %q", line)
		}
		for _, word := range words[1:] {
			w.object(level, word)
		}
	}
}

var levels = map[string]layout.Level{
	"raw": layout.LevelRaw, "30s": layout.Level30s, "5m": layout.Level5m, "1h": layout.Level1h,
	"snapshot": layout.LevelSnapshot,
}

// begin starts an epoch and writes its manifest.
func (w *World) begin(words []string) {
	w.t.Helper()
	numbers := map[string]uint64{}
	for i := 0; i+1 < len(words); i += 2 {
		numbers[words[i]] = w.number(words[i+1])
	}
	r := &term{epoch: walstream.Epoch(numbers["epoch"]), branch: walstream.TXID(numbers["branch"])}
	r.folder = layout.EpochFolder(w.database, r.epoch, w.store.Directory())
	m := layout.Epoch{
		Version: layout.Version, Cluster: "test", Database: w.database, Epoch: r.epoch, Node: "node",
		Created: Origin, PageSize: w.options.PageSize, Branch: r.branch,
	}
	if parent := walstream.Epoch(numbers["parent"] + numbers["after"]); parent != 0 {
		if r.parent = w.terms[parent]; r.parent == nil {
			w.t.Fatalf("script: epoch %d has no parent %d", r.epoch, parent)
		}
		m.Parent, m.BranchChecksum = parent, w.Checksum(parent, r.branch)
		m.Start = w.Position(parent, r.branch)
	}
	if numbers["after"] != 0 {
		m.Parent, m.Branch, m.BranchChecksum = 0, 0, 0
	}
	b, err := m.Encode()
	if err != nil {
		w.t.Fatal(err)
	}
	if err := w.store.Put(context.Background(), r.folder.Manifest(), store.Bytes(b), nil); err != nil {
		w.t.Fatal(err)
	}
	w.terms[r.epoch], w.current = r, r
}

func (w *World) number(s string) uint64 {
	w.t.Helper()
	n, err := strconv.ParseUint(s, 10, 64)
	if err != nil {
		w.t.Fatalf("script: %v", err)
	}
	return n
}

// object writes a segment or snapshot to the current epoch's folder. The word argument is the object's TXID
// range, such as "2-5". A single number such as "5" stands for 1-5.
func (w *World) object(level layout.Level, word string) {
	w.t.Helper()
	first, last, ok := strings.Cut(word, "-")
	if !ok {
		first, last = "1", word
	}
	s := layout.Segment{Level: level, Min: walstream.TXID(w.number(first)), Max: walstream.TXID(w.number(last))}
	b := w.Encode(w.current.epoch, s)
	if err := w.store.Put(context.Background(), w.current.folder.Key(s), store.Bytes(b),
		w.Meta(w.current.epoch, s, b)); err != nil {
		w.t.Fatal(err)
	}
}

// Meta returns the object metadata for segment s of the given epoch. b is the encoded segment.
func (w *World) Meta(epoch walstream.Epoch, s layout.Segment, b []byte) store.Meta {
	c := layout.Contents{
		Epoch: epoch, Post: w.Checksum(epoch, s.Max), Time: Time(s.Max),
		Sum: crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)),
	}
	if s.Min > 1 {
		c.Pre = w.Checksum(epoch, s.Min-1)
	}
	if s.Min > 1 && s.Min == s.Max { // the first commit of a longer segment has an unknown time
		c.First, c.Dated = c.Time, true
	}
	if w.options.Litestream {
		return store.Meta{store.MetaTime: c.Time.Format(time.RFC3339Nano)}
	}
	return c.Meta()
}

// Time returns the commit time of a transaction.
func Time(txid walstream.TXID) time.Time { return Origin.Add(time.Duration(txid) * time.Second) }

// Encode returns the LTX file for the segment or snapshot s of the given epoch.
func (w *World) Encode(epoch walstream.Epoch, s layout.Segment) []byte {
	w.t.Helper()
	pages := map[uint32][]byte{}
	r := w.terms[epoch]
	for txid := s.Min; txid <= s.Max; txid++ {
		maps.Copy(pages, w.commit(r, txid).pages)
	}
	size := w.commit(r, s.Max).size
	var b bytes.Buffer
	enc, err := ltx.NewEncoder(&b)
	if err != nil {
		w.t.Fatal(err)
	}
	h := ltx.Header{
		Version: ltx.Version, Flags: ltx.HeaderFlagNoChecksum, PageSize: w.options.PageSize, Commit: size,
		MinTXID: ltx.TXID(s.Min), MaxTXID: ltx.TXID(s.Max), Timestamp: Time(s.Max).UnixMilli(),
	}
	if err := enc.EncodeHeader(h); err != nil {
		w.t.Fatal(err)
	}
	for _, no := range slices.Sorted(maps.Keys(pages)) {
		if no > size || no == sqlitefile.LockBytePage(w.options.PageSize) {
			continue
		}
		if err := enc.EncodePage(ltx.PageHeader{Pgno: no}, pages[no]); err != nil {
			w.t.Fatal(err)
		}
	}
	if err := enc.Close(); err != nil {
		w.t.Fatal(err)
	}
	return b.Bytes()
}

// World.commit returns transaction txid as seen in epoch r, generating the transaction if necessary.
// Transactions up to r.branch are inherited from the earlier epoch r.parent.
func (w *World) commit(r *term, txid walstream.TXID) commit {
	w.t.Helper()
	if txid <= r.branch {
		return w.commit(r.parent, txid)
	}
	for n := txid - r.branch; walstream.TXID(len(r.commits)) < n; {
		r.commits = append(r.commits, w.generate(r))
	}
	return r.commits[txid-r.branch-1]
}

// generate creates the next transaction of an epoch. If the database grows, the transaction writes every new
// page.
func (w *World) generate(r *term) commit {
	c := commit{pages: map[uint32][]byte{}}
	txid, old := r.branch+walstream.TXID(len(r.commits))+1, uint32(0)
	if txid == 1 {
		c.size = w.options.Pages
	} else {
		old = w.commit(r, txid-1).size
		c.size = uint32(max(2, int(old)+w.rng.IntN(9)-4))
		for range 1 + w.rng.IntN(5) {
			c.pages[1+w.rng.Uint32N(c.size)] = nil
		}
	}
	for no := old + 1; no <= c.size; no++ {
		c.pages[no] = nil
	}
	c.pages[1] = nil
	if r.table == nil {
		r.table = w.tableAt(r, txid-1)
	}
	r.table.Resize(c.size)
	for _, no := range slices.Sorted(maps.Keys(c.pages)) {
		c.pages[no] = w.page(no)
		r.table.Set(no, pagesum.Page(no, c.pages[no]))
	}
	c.sum = r.table.Checksum()
	return c
}

// tableAt returns the page checksums of the database after transaction txid of epoch r or its ancestors.
func (w *World) tableAt(r *term, txid walstream.TXID) *pagesum.Table {
	table := pagesum.New(w.options.PageSize)
	for n := walstream.TXID(1); n <= txid; n++ {
		c := w.commit(r, n)
		table.Resize(c.size)
		for no, page := range c.pages {
			table.Set(no, pagesum.Page(no, page))
		}
	}
	return table
}

func (w *World) page(no uint32) []byte {
	page := make([]byte, w.options.PageSize)
	random := page
	if w.options.Compressible || w.rng.IntN(2) == 0 {
		random = page[:len(page)/2]
	}
	for i := range random {
		random[i] = byte(w.rng.Uint32())
	}
	if no == 1 {
		copy(page, "SQLite format 3\x00")
		sqlitefile.SetMark(page, sqlitefile.MarkWAL)
	}
	return page
}

// At returns the database content after a transaction on an epoch's timeline.
func (w *World) At(epoch walstream.Epoch, txid walstream.TXID) []byte {
	w.t.Helper()
	r := w.terms[epoch]
	if r == nil {
		w.t.Fatalf("there is no epoch %d", epoch)
	}
	size, pageSize := w.commit(r, txid).size, int(w.options.PageSize)
	db := make([]byte, int(size)*pageSize)
	for n := walstream.TXID(1); n <= txid; n++ {
		for no, page := range w.commit(r, n).pages {
			if no <= size && no != sqlitefile.LockBytePage(w.options.PageSize) {
				copy(db[int(no-1)*pageSize:], page)
			}
		}
	}
	return db
}

// Checksum returns the database checksum after a transaction on an epoch's timeline.
func (w *World) Checksum(epoch walstream.Epoch, txid walstream.TXID) walstream.Checksum {
	w.t.Helper()
	return w.commit(w.terms[epoch], txid).sum
}

// Position returns the position after a transaction on an epoch's timeline.
func (w *World) Position(epoch walstream.Epoch, txid walstream.TXID) walstream.Position {
	r := w.terms[epoch]
	for txid <= r.branch {
		r = r.parent
	}
	return walstream.Position{Epoch: r.epoch, TXID: txid, Checksum: w.Checksum(epoch, txid)}
}

// Key returns the store key of the segment or snapshot with the given epoch, level and TXID range.
func (w *World) Key(epoch walstream.Epoch, level layout.Level, first, last walstream.TXID) string {
	return w.terms[epoch].folder.Key(layout.Segment{Level: level, Min: first, Max: last})
}

// String describes the world for test messages.
func (w *World) String() string { return fmt.Sprintf("%s with seed %d", w.database, w.options.Seed) }
