package ltxstream

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/ltxfile"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

const pageSize = 1024

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func contentOf(b store.Body) []byte { return must(io.ReadAll(io.NewSectionReader(b, 0, b.Size()))) }

func reader(b []byte) *ltxfile.Reader {
	return must(ltxfile.NewReader(bytes.NewReader(b), int64(len(b))))
}

func newRand(t *testing.T) *rand.Rand {
	seed := testenv.Seed(t)
	return rand.New(rand.NewPCG(seed, 0))
}

// segment returns an LTX file with a random share of the pages of a database, partly compressible.
func segment(t *testing.T, rnd *rand.Rand, txid walstream.TXID, count uint32, share float64) []byte {
	c := ltxfile.NewCollector(t.TempDir())
	defer c.Close()
	must(0, c.Add(&walstream.Txn{Header: walstream.Header{PageSize: pageSize, PageCount: count},
		Pages: func(yield func(walstream.Page, error) bool) {
			for no := uint32(1); no <= count; no++ {
				if rnd.Float64() < share {
					page := make([]byte, pageSize)
					for i := range rnd.IntN(pageSize + 1) {
						page[i] = byte(rnd.Uint32())
					}
					yield(walstream.Page{No: no, Data: page}, nil)
				}
			}
		}}))
	f := must(c.Build(t.Context(), ltxfile.Header{Min: txid, Max: txid, Time: time.Now()}, nil))
	defer f.Close()
	return contentOf(f)
}

func merging(h ltxfile.Header, files ...[]byte) Source {
	return func(_ context.Context, e *Encoder) error {
		var inputs []Input
		for _, b := range files {
			inputs = append(inputs, func(consume func(*ltxfile.Reader) error) error { return consume(reader(b)) })
		}
		return Merge(e, h, inputs)
	}
}

// txnOf returns the pages of an LTX file as one transaction.
func txnOf(r *ltxfile.Reader) *walstream.Txn {
	h := r.Header()
	pages := func(yield func(walstream.Page, error) bool) {
		for data := make([]byte, h.PageSize); ; {
			no, err := r.Next(data)
			if errors.Is(err, io.EOF) || !yield(walstream.Page{No: no, Data: data}, err) {
				return
			}
		}
	}
	return &walstream.Txn{Header: walstream.Header{PageSize: h.PageSize, PageCount: h.Commit}, Pages: pages}
}

// The reference uses the encoder of the LTX library. The database grows and shrinks between the segments.
func TestMergeHasTheBytesOfTheCollector(t *testing.T) {
	rnd := newRand(t)
	for _, pages := range []uint32{3, 3, 50, 50, 3000} {
		var files [][]byte
		c := ltxfile.NewCollector(t.TempDir())
		for i := range 4 {
			files = append(files, segment(t, rnd, walstream.TXID(2+i), pages+rnd.Uint32N(pages), rnd.Float64()))
			must(0, c.Add(txnOf(reader(files[i]))))
		}
		h := ltxfile.Header{Min: 2, Max: 5, Time: time.Now()}
		want := must(c.Build(t.Context(), h, nil))
		for _, limit := range []int64{0, MaxStaged} {
			f := must(Build(t.Context(), t.TempDir(), limit, merging(h, files...)))
			if !bytes.Equal(contentOf(f), contentOf(want)) || f.Sum != want.Sum || f.Pages != want.Pages ||
				f.Header != want.Header || f.Staged() != (limit > 0) {
				t.Errorf("%d pages, limit %d: the files differ", pages, limit)
			}
			must(0, f.Close())
		}
		must(0, errors.Join(want.Close(), c.Close()))
	}
}

func TestLargeIndexIsWrittenInPieces(t *testing.T) {
	h := ltxfile.Header{PageSize: 512, Commit: 90_000, Min: 1, Max: 1, Time: time.Now()}
	f := must(Build(t.Context(), t.TempDir(), MaxStaged, func(_ context.Context, e *Encoder) error {
		err := e.Begin(h)
		for no, page := uint32(1), make([]byte, 512); no <= h.Commit && err == nil; no++ {
			err = e.Page(no, page)
		}
		return err
	}))
	defer f.Close()
	if _, sum, err := ltxfile.Verify(io.NewSectionReader(f, 0, f.Size()), f.Size()); err != nil || sum != f.Sum {
		t.Errorf("checksum %x, want %x: %v", sum, f.Sum, err)
	}
}

func TestStreamedFileRepeatsItsBytesOrFails(t *testing.T) {
	rnd := newRand(t)
	want, other := segment(t, rnd, 2, 3000, 1), segment(t, rnd, 2, 3000, 1)
	input, passes := want, 0
	f := must(Build(t.Context(), t.TempDir(), 0, func(ctx context.Context, e *Encoder) error {
		passes++
		return merging(reader(want).Header(), input)(ctx, e)
	}))
	defer f.Close()
	if !bytes.Equal(contentOf(f), want) || passes != 2 {
		t.Errorf("reading in order: %d passes", passes)
	}
	input = other
	if _, err := f.ReadAt(make([]byte, 1), 0); !errors.Is(err, ErrChanged) || !errors.Is(f.Err(), ErrChanged) {
		t.Errorf("changed source: %v", err)
	}
	input = want
	for range 5 {
		off, b := rnd.IntN(len(want)), make([]byte, rnd.IntN(2*blockSize))
		if n, _ := f.ReadAt(b, int64(off)); !bytes.Equal(b[:n], want[off:min(off+len(b), len(want))]) {
			t.Errorf("%d bytes at %d differ", len(b), off)
		}
	}
	must(0, f.Stage())
	if input = other; !bytes.Equal(contentOf(f), want) {
		t.Error("the staged file differs")
	}
}

func TestArchivedDownloadsLittleForFewPages(t *testing.T) {
	rnd, folder := newRand(t), &restore.Folder{Folder: layout.EpochFolder("app", 1, false)}
	var downloaded, requests int64
	var mu sync.Mutex
	s := store.NewMemory(func(r store.Request) {
		mu.Lock()
		defer mu.Unlock()
		downloaded, requests = downloaded+r.Received, requests+1
	})
	var steps []restore.Step
	want := map[uint32][]byte{}
	for i, share := range []float64{1, 0.01, 0.002} {
		txid := walstream.TXID(i + 1)
		b := segment(t, rnd, txid, 8000, share)
		step := restore.Step{Folder: folder, Object: restore.Object{Segment: layout.Segment{Min: txid, Max: txid}, Size: int64(len(b))}}
		must(0, s.Put(t.Context(), step.Key(), store.Bytes(b), nil))
		steps = append(steps, step)
		for r := reader(b); ; {
			page := make([]byte, pageSize)
			no, err := r.Next(page)
			if err != nil {
				break
			}
			want[no] = page
		}
	}
	for _, every := range []uint32{1, 97, 3900} {
		downloaded, requests = 0, 0
		a, page := NewArchived(s, steps), make([]byte, pageSize)
		for no := uint32(1); no <= 8000; no += every {
			if err := a.Read(t.Context(), no, page); err != nil || !bytes.Equal(page, want[no]) {
				t.Fatalf("page %d differs: %v", no, err)
			}
		}
		if every > 1000 && downloaded > steps[0].Size/4 || requests > 25 {
			t.Errorf("every %dth page: %d requests for %d of %d bytes", every, requests, downloaded, steps[0].Size)
		}
	}
}

// Each request takes a second, and only the snapshot has the page.
func TestArchivedReadsIndexesConcurrently(t *testing.T) {
	rnd, folder := newRand(t), &restore.Folder{Folder: layout.EpochFolder("app", 1, false)}
	synctest.Test(t, func(t *testing.T) {
		s := store.NewMemory(nil)
		var steps []restore.Step
		for txid := walstream.TXID(1); txid <= 100; txid++ {
			pages := uint32(1)
			if txid == 1 {
				pages = 2
			}
			b := segment(t, rnd, txid, pages, 1)
			step := restore.Step{Folder: folder, Object: restore.Object{Segment: layout.Segment{Min: txid, Max: txid}, Size: int64(len(b))}}
			must(0, s.Put(t.Context(), step.Key(), store.Bytes(b), nil))
			steps = append(steps, step)
		}
		s.Inject(store.Fault{Delay: time.Second})
		began := time.Now()
		must(0, NewArchived(s, steps).Read(t.Context(), 2, make([]byte, pageSize)))
		if got := int(time.Since(began) / time.Second); got > 10 {
			t.Errorf("%d round trips for %d objects, want at most 10", got, len(steps))
		}
	})
}
