package ltxfile

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"hash/crc64"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
	"testing/iotest"
	"time"

	"github.com/pierrec/lz4/v4"
	"github.com/superfly/ltx"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pagesum"
)

// page is a page of a test file.
type page struct {
	no   uint32
	data []byte
}

var millis = time.UnixMilli(1_700_000_000_123).UTC()

// encode writes a file as Litestream does.
func encode(t testing.TB, pageSize, commit uint32, low, high walstream.TXID, pages ...page) []byte {
	t.Helper()
	var b bytes.Buffer
	enc, err := ltx.NewEncoder(&b)
	if err != nil {
		t.Fatal(err)
	}
	h := ltx.Header{
		Version: ltx.Version, Flags: ltx.HeaderFlagNoChecksum, PageSize: pageSize, Commit: commit,
		MinTXID: ltx.TXID(low), MaxTXID: ltx.TXID(high), Timestamp: millis.UnixMilli(),
	}
	if err := enc.EncodeHeader(h); err != nil {
		t.Fatal(err)
	}
	for _, p := range pages {
		if err := enc.EncodePage(ltx.PageHeader{Pgno: p.no}, p.data); err != nil {
			t.Fatal(err)
		}
	}
	if err := enc.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// encodeLegacy encodes a file in the format from before LTX 0.5.1, which wraps each page in an LZ4 frame.
func encodeLegacy(t testing.TB, pageSize, commit uint32, low, high walstream.TXID, pages ...page) []byte {
	t.Helper()
	head := encode(t, pageSize, commit, low, high)[:HeaderSize]
	out, sum := slices.Clone(head), crc64.Update(0, isoTable, head)
	both := func(b []byte) {
		out, sum = append(out, b...), crc64.Update(sum, isoTable, b)
	}
	var index []byte
	for _, p := range pages {
		start := int64(len(out))
		both(binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint32(nil, p.no), 0))
		var b bytes.Buffer
		w := lz4.NewWriter(&b)
		if err := w.Apply(lz4.BlockSizeOption(lz4.Block64Kb)); err != nil {
			t.Fatal(err)
		}
		if _, err := w.Write(p.data); err != nil {
			t.Fatal(err)
		}
		if err := w.Close(); err != nil {
			t.Fatal(err)
		}
		out, sum = append(out, b.Bytes()...), crc64.Update(sum, isoTable, p.data)
		index = appendEntry(index, p.no, start, int64(len(out))-start)
	}
	index = append(index, 0)
	both(make([]byte, endMarkSize))
	both(index)
	both(binary.BigEndian.AppendUint64(nil, uint64(len(index))))
	both(make([]byte, 8))
	return binary.BigEndian.AppendUint64(out, sum|uint64(walstream.ChecksumFlag))
}

// somePages returns pages with the given numbers. The first is all zeros, and each later one has more random
// data, so they compress differently.
func somePages(rng *rand.Rand, pageSize uint32, nos ...uint32) []page {
	var pages []page
	for i, no := range nos {
		data := make([]byte, pageSize)
		n := uint32(i) * pageSize / uint32(len(nos))
		for j := range data[:n] {
			data[j] = byte(rng.Uint32())
		}
		pages = append(pages, page{no, data})
	}
	return pages
}

// readInOrder reads an entire file with a Reader.
func readInOrder(b []byte) (h Header, pages []page, raw uint32, err error) {
	r, err := NewReader(iotest.OneByteReader(bytes.NewReader(b)), int64(len(b)))
	if err != nil {
		return h, nil, 0, err
	}
	for {
		data := make([]byte, r.Header().PageSize)
		no, err := r.Next(data)
		if errors.Is(err, io.EOF) {
			return r.Header(), pages, r.Raw(), nil
		}
		if err != nil {
			return h, nil, 0, err
		}
		pages = append(pages, page{no, data})
	}
}

// readInParts reads an entire file in chunks, last chunk first.
func readInParts(b []byte, maxChunk int64) (h Header, pages []page, raw uint32, err error) {
	if h, err = ParseHeader(b); err != nil {
		return h, nil, 0, err
	}
	size := int64(len(b))
	from, err := FindEnd(b[max(0, len(b)-EndSize):], size)
	if err != nil {
		return h, nil, 0, err
	}
	var nos []uint32
	index, err := ReadIndex(bytes.NewReader(b[from:]), h, from, size, maxChunk, func(_ int, no uint32) { nos = append(nos, no) })
	if err != nil {
		return h, nil, 0, err
	}
	frames, sums := NewFrames(h), make([]Sums, len(index.Chunks))
	for i, c := range slices.Backward(index.Chunks) {
		var part []page
		if part, sums[i], err = readChunk(frames, h, c, b); err != nil {
			return h, nil, 0, err
		}
		pages = append(part, pages...)
	}
	all, err := index.Verify(b[:HeaderSize], sums)
	if err != nil {
		return h, nil, 0, err
	}
	if got := slices.Collect(func(yield func(uint32) bool) {
		for _, p := range pages {
			if !yield(p.no) {
				return
			}
		}
	}); !slices.Equal(got, nos) {
		return h, nil, 0, errors.New("test: index and frames name other pages")
	}
	return h, pages, all.Raw(), nil
}

func readChunk(frames *Frames, h Header, c Chunk, b []byte) (pages []page, sums Sums, err error) {
	if err := frames.Open(h, c, b[c.Offset:c.Offset+c.Length]); err != nil {
		return nil, sums, err
	}
	for {
		no, err := frames.Next()
		if err != nil {
			return nil, sums, err
		}
		if no == 0 {
			break
		}
		data := make([]byte, h.PageSize)
		sum, err := frames.Page(data)
		if err != nil {
			return nil, sums, err
		}
		if want := pagesum.Page(no, data); no != 1 && sum != want {
			return nil, sums, errors.New("test: checksum of page " + want.String() + " is given as " + sum.String())
		}
		pages = append(pages, page{no, data})
	}
	sums, err = frames.Close()
	return pages, sums, err
}

func equalPages(a, b []page) bool {
	return slices.EqualFunc(a, b, func(p, q page) bool { return p.no == q.no && bytes.Equal(p.data, q.data) })
}

func TestBothWaysReadWhatWasWritten(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	all := make([]uint32, 40)
	for i := range all {
		all[i] = uint32(i + 1)
	}
	for _, tt := range []struct {
		name     string
		pageSize uint32
		commit   uint32
		min, max walstream.TXID
		pages    []page
	}{
		{"snapshot", 512, 40, 1, 9, somePages(rng, 512, all...)},
		{"largest pages", 65536, 9, 4, 7, somePages(rng, 65536, 1, 2, 9)},
		{"around the lock-byte page", 65536, 16386, 4, 7, somePages(rng, 65536, 16384, 16386)},
		{"no page", 4096, 12, 3, 3, nil},
		{"one page", 4096, 12, 3, 3, somePages(rng, 4096, 12)},
	} {
		for kind, b := range map[string][]byte{
			"blocks": encode(t, tt.pageSize, tt.commit, tt.min, tt.max, tt.pages...),
			"frames": encodeLegacy(t, tt.pageSize, tt.commit, tt.min, tt.max, tt.pages...),
		} {
			t.Run(tt.name+" in "+kind, func(t *testing.T) {
				if err := ltx.NewDecoder(bytes.NewReader(b)).Verify(); err != nil {
					t.Fatalf("the reference refuses it: %v", err)
				}
				wantHeader := Header{PageSize: tt.pageSize, Commit: tt.commit, Min: tt.min, Max: tt.max, Time: millis}
				wantRaw := crc32.Checksum(b, castagnoliTable)
				h, pages, raw, err := readInOrder(b)
				if err != nil || h != wantHeader || raw != wantRaw || !equalPages(pages, tt.pages) {
					t.Errorf("in order: %v %+v, raw %x, want %x, %d pages", err, h, raw, wantRaw, len(pages))
				}
				for _, maxChunk := range []int64{1, 700, 5000, 1 << 20} {
					h, pages, raw, err := readInParts(b, maxChunk)
					if err != nil || h != wantHeader || raw != wantRaw || !equalPages(pages, tt.pages) {
						t.Errorf("in chunks of %d: %v %+v, raw %x, want %x, %d pages", maxChunk, err, h, raw, wantRaw, len(pages))
					}
				}
			})
		}
	}
}

func TestReadRefuses(t *testing.T) {
	rng := rand.New(rand.NewPCG(3, 4))
	good := encode(t, 512, 8, 5, 6, somePages(rng, 512, 1, 3, 4, 8)...)
	change := func(at int, b ...byte) []byte {
		c := slices.Clone(good)
		copy(c[at:], b)
		return c
	}
	for _, tt := range []struct {
		name string
		file []byte
		want error
	}{
		{"nothing", nil, ErrTruncated},
		{"half a header", good[:50], ErrTruncated},
		{"header only", good[:100], ErrTruncated},
		{"another kind of file", change(0, 'S', 'Q', 'L', 'i'), ErrNotLTX},
		{"a later format", change(0, 'L', 'T', 'X', '2'), ErrVersion},
		{"unknown flags", change(7, 4), ErrVersion},
		{"page size 513", change(11, 1), ErrCorrupt},
		{"more pages than SQLite has", change(12, 255, 255, 255, 255), ErrCorrupt},
		{"range backwards", change(23, 7), ErrCorrupt},
		{"a page beyond the end", change(15, 7), ErrCorrupt},
		{"a huge frame", change(106, 255), ErrCorrupt},
		{"a huge index", change(len(good)-24, 255), ErrTruncated},
		{"a database checksum", change(len(good)-16, 1), ErrCorrupt},
		{"another file checksum", change(len(good)-1, good[len(good)-1]^1), ErrCorrupt},
		{"more at the end", append(slices.Clone(good), 0), ErrCorrupt},
	} {
		t.Run(tt.name, func(t *testing.T) {
			_, _, _, err := readInParts(tt.file, 1000)
			if !errors.Is(err, tt.want) && !(tt.name == "more at the end" && errors.Is(err, ErrTruncated)) {
				t.Errorf("in parts: %v, want %v", err, tt.want)
			}
			// This case damages the index length at the end of the file, and the two readers return different
			// errors. readInParts locates the index by that length, so it returns ErrTruncated. readInOrder
			// reads the index first and then notices the mismatch, so it returns ErrCorrupt.
			if tt.name == "a huge index" {
				tt.want = ErrCorrupt
			}
			if _, _, _, err := readInOrder(tt.file); !errors.Is(err, tt.want) {
				t.Errorf("in order: %v, want %v", err, tt.want)
			}
		})
	}
}

// Reading a truncated file must fail. A flipped bit must either make the read fail or change the CRC that the
// reader reports for the raw bytes.
func TestReadTellsEveryDamage(t *testing.T) {
	rng := rand.New(rand.NewPCG(5, 6))
	for kind, good := range map[string][]byte{
		"blocks": encode(t, 512, 8, 5, 6, somePages(rng, 512, 1, 3, 4, 8)...),
		"frames": encodeLegacy(t, 512, 8, 5, 6, somePages(rng, 512, 1, 3, 4, 8)...),
	} {
		sum := crc32.Checksum(good, castagnoliTable)
		known := func(err error) bool {
			return errors.Is(err, ErrTruncated) || errors.Is(err, ErrCorrupt) || errors.Is(err, ErrVersion) || errors.Is(err, ErrNotLTX)
		}
		for n := range good {
			if _, _, _, err := readInOrder(good[:n]); !known(err) {
				t.Fatalf("%s cut at %d, in order: %v", kind, n, err)
			}
			if _, _, _, err := readInParts(good[:n], 600); !known(err) {
				t.Fatalf("%s cut at %d, in parts: %v", kind, n, err)
			}
		}
		unseen := 0
		step := 7
		if os.Getenv("LSNODE_LONG") != "" {
			step = 1
		}
		for bit := 0; bit < 8*len(good); bit += step {
			bad := slices.Clone(good)
			bad[bit/8] ^= 1 << (bit % 8)
			_, _, raw, err := readInOrder(bad)
			_, _, rawParts, errParts := readInParts(bad, 600)
			if (err == nil) != (errParts == nil) || err != nil && (!known(err) || !known(errParts)) {
				t.Fatalf("%s with bit %d altered: in order %v, in parts %v", kind, bit, err, errParts)
			}
			if err == nil {
				unseen++
				if raw == sum || rawParts == sum {
					t.Fatalf("%s with bit %d altered: not told", kind, bit)
				}
			}
		}
		t.Logf("%s: %d of %d altered bits are told by the sum of the bytes only", kind, unseen, 8*len(good)/step)
	}
}

func TestVerify(t *testing.T) {
	good := encode(t, 512, 8, 5, 6, page{3, make([]byte, 512)})
	h, raw, err := Verify(bytes.NewReader(good), int64(len(good)))
	if err != nil || h.Max != 6 || raw != crc32.Checksum(good, castagnoliTable) {
		t.Errorf("%+v %x %v", h, raw, err)
	}
	broken := errors.New("broken")
	if _, _, err := Verify(io.MultiReader(bytes.NewReader(good[:140]), iotest.ErrReader(broken)), int64(len(good))); !errors.Is(err, broken) {
		t.Errorf("a reader that breaks: %v", err)
	}
}

func FuzzRead(f *testing.F) {
	rng := rand.New(rand.NewPCG(7, 8))
	f.Add(encode(f, 512, 8, 5, 6, somePages(rng, 512, 1, 3, 4, 8)...), uint16(600))
	f.Add(encodeLegacy(f, 1024, 8, 5, 6, somePages(rng, 1024, 1, 3)...), uint16(1))
	f.Add(encode(f, 512, 2, 1, 1, somePages(rng, 512, 1, 2)...), uint16(9000))
	f.Fuzz(func(t *testing.T, b []byte, maxChunk uint16) {
		h, pages, raw, err := readInOrder(b)
		h2, pages2, raw2, err2 := readInParts(b, int64(maxChunk))
		if (err == nil) != (err2 == nil) {
			t.Fatalf("in order %v, in parts %v", err, err2)
		}
		if err == nil && (h != h2 || raw != raw2 || !equalPages(pages, pages2)) {
			t.Fatal("the two ways read different things")
		}
	})
}

// An index with wrong page numbers is rejected even if the file checksum is valid.
func TestReadRefusesAnIndexThatLies(t *testing.T) {
	zero := make([]byte, 512)
	file := encode(t, 512, 8, 5, 6, page{3, zero}, page{4, zero})
	h, err := ParseHeader(file)
	if err != nil {
		t.Fatal(err)
	}
	size := int64(len(file))
	from, err := FindEnd(file[size-EndSize:], size)
	if err != nil {
		t.Fatal(err)
	}
	index := func() *Index {
		x, err := ReadIndex(bytes.NewReader(file[from:]), h, from, size, size, func(int, uint32) {})
		if err != nil {
			t.Fatal(err)
		}
		return x
	}
	_, frames, err := readChunk(NewFrames(h), h, index().Chunks[0], file)
	if err != nil {
		t.Fatal(err)
	}
	// Find the index entry for page 4, so that the next line can change its page number to 5.
	at := int(from) + endMarkSize + bytes.IndexByte(file[from+endMarkSize:], 4)
	file[at] = 5
	var all Sums
	all.add(file[:HeaderSize])
	all = all.Then(frames).Then(index().sums)
	binary.BigEndian.PutUint64(file[size-8:], all.content|uint64(walstream.ChecksumFlag))
	if _, err := index().Verify(file[:HeaderSize], []Sums{frames}); err != nil {
		t.Fatalf("the checksum is not that of the content: %v", err)
	}
	if _, _, _, err := readInParts(file, size); !errors.Is(err, ErrCorrupt) {
		t.Errorf("in parts: %v", err)
	}
	if _, _, _, err := readInOrder(file); !errors.Is(err, ErrCorrupt) {
		t.Errorf("in order: %v", err)
	}
}
