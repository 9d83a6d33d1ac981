package storetest

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/store"
)

// Options adapts the suite to a store implementation.
type Options struct {
	// Large is the object size for the large-object tests. The default is 1 MiB.
	Large int64
	// Many is the number of objects in the long-listing tests. The default is 1100, which exceeds one S3 page.
	Many int
}

// Run runs the conformance suite. Each subtest calls open, which must return two handles to the same empty
// store, as two processes would open it. For an in-memory store they may be identical.
func Run(t *testing.T, open func(t *testing.T) (first, second store.Store), o Options) {
	if o.Large == 0 {
		o.Large = 1 << 20
	}
	if o.Many == 0 {
		o.Many = 1100
	}
	s := suite{open: open, Options: o}
	t.Run("RoundTrip", s.roundTrip)
	t.Run("CreateOnly", s.createOnly)
	t.Run("CreateRace", s.createRace)
	t.Run("VisibleWithMeta", s.visibleWithMeta)
	t.Run("Replace", s.replace)
	t.Run("ReplaceRace", s.replaceRace)
	t.Run("Large", s.large)
	t.Run("Ranges", s.ranges)
	t.Run("List", s.list)
	t.Run("ListMany", s.listMany)
	t.Run("ListFolders", s.listFolders)
	t.Run("Delete", s.delete)
	t.Run("Keys", s.keys)
	t.Run("Canceled", s.canceled)
	t.Run("BrokenBody", s.brokenBody)
	t.Run("Check", s.check)
	t.Run("Now", s.now)
}

type suite struct {
	open func(t *testing.T) (first, second store.Store)
	Options
}

// content returns n deterministic pseudo-random bytes.
func content(n int64) []byte {
	b := make([]byte, n)
	rand.NewChaCha8([32]byte{1}).Read(b)
	return b
}

func put(t *testing.T, s store.Store, key string, b []byte, meta store.Meta) {
	t.Helper()
	if err := s.Put(t.Context(), key, store.Bytes(b), meta); err != nil {
		t.Fatal(err)
	}
}

func get(t *testing.T, s store.Store, key string, offset, length int64) ([]byte, store.Object) {
	t.Helper()
	r, o, err := s.Get(t.Context(), key, offset, length)
	if err != nil {
		t.Fatal(err)
	}
	b, err := io.ReadAll(r)
	if err := errors.Join(err, r.Close()); err != nil {
		t.Fatal(err)
	}
	return b, o
}

func expect(t *testing.T, what string, err, want error) {
	t.Helper()
	if !errors.Is(err, want) || want == nil && err != nil {
		t.Errorf("%s: got %v, want %v", what, err, want)
	}
}

func listKeys(t *testing.T, s store.Store, prefix, after string, delimited bool) []string {
	t.Helper()
	keys := []string{}
	for o, err := range s.List(t.Context(), prefix, after, delimited) {
		if err != nil {
			t.Fatal(err)
		}
		keys = append(keys, o.Key)
	}
	return keys
}

func (s suite) roundTrip(t *testing.T) {
	first, second := s.open(t)
	at := time.Date(2026, 3, 4, 5, 6, 7, 123_000_000, time.UTC)
	for key, meta := range map[string]store.Meta{
		"empty":                nil,
		"with/meta":            {store.MetaTime: at.Format(time.RFC3339Nano), "lsnode-pre": "0123456789abcdef"},
		"with/odd/meta":        {"a": "", "b-1": `quotes " and \ , ; = and more`},
		"A.b_c-d/E/0000-1.ltx": {"x": "y"},
	} {
		body := content(int64(len(meta)) * 1000)
		put(t, first, key, body, meta)
		b, o := get(t, second, key, 0, -1)
		if !bytes.Equal(b, body) || o.Key != key || o.Size != int64(len(body)) || !sameMeta(o.Meta, meta) || o.Version == "" {
			t.Errorf("%s: got %d bytes and %+v, want %d and %v", key, len(b), o, len(body), meta)
		}
		described, err := second.Stat(t.Context(), key)
		if err != nil || described.Size != o.Size || described.Version != o.Version || !sameMeta(described.Meta, meta) ||
			!described.Modified.Equal(o.Modified) {
			t.Errorf("%s: stat: %+v, %v; get: %+v", key, described, err, o)
		}
		if first.Directory() && meta[store.MetaTime] != "" && !o.Modified.Equal(at) {
			t.Errorf("%s: modified %v, want %v", key, o.Modified, at)
		}
	}
	_, _, err := second.Get(t.Context(), "absent", 0, -1)
	expect(t, "get absent", err, store.ErrNotFound)
	_, _, err = second.Get(t.Context(), "with/absent", 10, 10)
	expect(t, "get absent part", err, store.ErrNotFound)
	_, err = second.Stat(t.Context(), "absent/absent")
	expect(t, "stat absent", err, store.ErrNotFound)
	_, err = second.Stat(t.Context(), "with")
	expect(t, "stat folder", err, store.ErrNotFound)
	_, _, err = second.Get(t.Context(), "with/odd", 0, -1)
	expect(t, "get folder", err, store.ErrNotFound)
}

// sameMeta reports whether a and b are equal, treating nil and empty as the same.
func sameMeta(a, b store.Meta) bool { return len(a) == len(b) && maps.Equal(a, b) }

func (s suite) createOnly(t *testing.T) {
	first, second := s.open(t)
	put(t, first, "a/b", []byte("one"), store.Meta{"n": "1"})
	for range 2 {
		err := second.Put(t.Context(), "a/b", store.Bytes([]byte("two")), store.Meta{"n": "2"})
		expect(t, "put again", err, store.ErrExists)
	}
	if b, o := get(t, second, "a/b", 0, -1); string(b) != "one" || o.Meta["n"] != "1" {
		t.Errorf("got %q and %v after a second put", b, o.Meta)
	}
	if err := second.Delete(t.Context(), "a/b"); err != nil {
		t.Fatal(err)
	}
	put(t, second, "a/b", []byte("three"), nil)
	if b, o := get(t, first, "a/b", 0, -1); string(b) != "three" || len(o.Meta) != 0 {
		t.Errorf("got %q and %v after delete and put", b, o.Meta)
	}
}

// race calls f concurrently for 0 through n-1 and returns the errors.
func race(n int, f func(i int) error) []error {
	errs := make([]error, n)
	start, done := make(chan struct{}), make(chan struct{})
	for i := range n {
		go func() {
			<-start
			errs[i] = f(i)
			done <- struct{}{}
		}()
	}
	close(start)
	for range n {
		<-done
	}
	return errs
}

func (s suite) createRace(t *testing.T) {
	first, second := s.open(t)
	for round := range 5 {
		key := fmt.Sprintf("race/%d", round)
		body := func(i int) []byte { return bytes.Repeat([]byte{byte('a' + i)}, 100+i) }
		errs := race(16, func(i int) error {
			st := first
			if i%2 == 1 {
				st = second
			}
			return st.Put(t.Context(), key, store.Bytes(body(i)), store.Meta{"writer": fmt.Sprint(i)})
		})
		winners := []int{}
		for i, err := range errs {
			if err == nil {
				winners = append(winners, i)
			} else {
				expect(t, "put by a loser", err, store.ErrExists)
			}
		}
		if len(winners) != 1 {
			t.Fatalf("%s: winners %v, want one", key, winners)
		}
		b, o := get(t, second, key, 0, -1)
		if w := winners[0]; !bytes.Equal(b, body(w)) || o.Meta["writer"] != fmt.Sprint(w) {
			t.Errorf("%s: won by %d, but it is %q with %v", key, w, b[:1], o.Meta)
		}
	}
}

func (s suite) replace(t *testing.T) {
	first, second := s.open(t)
	ctx := t.Context()
	_, err := first.Replace(ctx, "cluster.json", "no-such-version", []byte("x"), nil)
	expect(t, "replace absent", err, store.ErrChanged)
	v1, err := first.Replace(ctx, "cluster.json", "", []byte("one"), nil)
	if err != nil || v1 == "" {
		t.Fatalf("create: %q, %v", v1, err)
	}
	_, err = second.Replace(ctx, "cluster.json", "", []byte("two"), nil)
	expect(t, "create again", err, store.ErrChanged)
	if b, o := get(t, second, "cluster.json", 0, -1); string(b) != "one" || o.Version != v1 {
		t.Errorf("got %q of version %q, want version %q", b, o.Version, v1)
	}
	v2, err := second.Replace(ctx, "cluster.json", v1, []byte("two"), store.Meta{"n": "2"})
	if err != nil || v2 == v1 {
		t.Fatalf("replace: %q, %v", v2, err)
	}
	_, err = first.Replace(ctx, "cluster.json", v1, []byte("three"), nil)
	expect(t, "replace an old version", err, store.ErrChanged)
	if b, o := get(t, first, "cluster.json", 0, -1); string(b) != "two" || o.Version != v2 || o.Meta["n"] != "2" {
		t.Errorf("got %q of version %q with %v, want version %q", b, o.Version, o.Meta, v2)
	}
	err = first.Put(ctx, "cluster.json", store.Bytes([]byte("four")), nil)
	expect(t, "put over it", err, store.ErrExists)
	_, err = first.Replace(ctx, "big", "", make([]byte, store.MaxReplace+1), nil)
	expect(t, "replace by too much", err, store.ErrKey)
}

// replaceRace checks that Replace loses no updates when concurrent writers each append bytes to one object.
func (s suite) replaceRace(t *testing.T) {
	first, second := s.open(t)
	ctx := t.Context()
	add := func(st store.Store, mark byte) error {
		for {
			var b []byte
			r, o, err := st.Get(ctx, "marks", 0, -1)
			if err == nil {
				b, err = io.ReadAll(r)
				err = errors.Join(err, r.Close())
			}
			if err != nil && !errors.Is(err, store.ErrNotFound) {
				return err
			}
			if _, err = st.Replace(ctx, "marks", o.Version, append(b, mark), nil); !errors.Is(err, store.ErrChanged) {
				return err
			}
		}
	}
	errs := race(8, func(i int) error {
		st := first
		if i%2 == 1 {
			st = second
		}
		return errors.Join(add(st, byte('a'+i)), add(st, byte('A'+i)))
	})
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
	b, _ := get(t, second, "marks", 0, -1)
	slices.Sort(b)
	if string(b) != "ABCDEFGHabcdefgh" {
		t.Errorf("marks %q", b)
	}
}

func (s suite) large(t *testing.T) {
	first, second := s.open(t)
	body := content(s.Large)
	put(t, first, "a/large", body, store.Meta{"k": "v"})
	b, o := get(t, second, "a/large", 0, -1)
	if !bytes.Equal(b, body) || o.Meta["k"] != "v" {
		t.Errorf("got %d bytes, want %d; meta %v", len(b), len(body), o.Meta)
	}
	err := second.Put(t.Context(), "a/large", store.Bytes(body[1:]), nil)
	expect(t, "put again", err, store.ErrExists)
	b, _ = get(t, second, "a/large", s.Large-10, 100)
	if !bytes.Equal(b, body[s.Large-10:]) {
		t.Errorf("the last bytes differ")
	}
}

func (s suite) ranges(t *testing.T) {
	first, second := s.open(t)
	body := content(1000)
	put(t, first, "r", body, nil)
	put(t, first, "e", nil, nil)
	for _, tt := range []struct {
		key            string
		offset, length int64
		want           []byte
	}{
		{"r", 0, -1, body},
		{"r", 0, 1000, body},
		{"r", 0, 0, nil},
		{"r", 0, 1, body[:1]},
		{"r", 999, -1, body[999:]},
		{"r", 10, 20, body[10:30]},
		{"r", 990, 100, body[990:]},
		{"r", 1000, -1, nil},
		{"r", 1000, 5, nil},
		{"r", 5000, 5, nil},
		{"r", 500, 0, nil},
		{"e", 0, -1, nil},
		{"e", 0, 10, nil},
		{"e", 3, -1, nil},
	} {
		b, o := get(t, second, tt.key, tt.offset, tt.length)
		size := int64(len(body))
		if tt.key == "e" {
			size = 0
		}
		if !bytes.Equal(b, tt.want) || o.Size != size {
			t.Errorf("get %s from %d, %d bytes: got %d of %d, want %d of %d", tt.key, tt.offset, tt.length, len(b), o.Size,
				len(tt.want), size)
		}
	}
	_, _, err := second.Get(t.Context(), "absent", 0, 0)
	expect(t, "get nothing of what is absent", err, store.ErrNotFound)
	_, _, err = second.Get(t.Context(), "r", -1, 5)
	expect(t, "get from before the start", err, store.ErrKey)
}

// visibleWithMeta checks that a concurrent reader never sees an object without its metadata.
func (s suite) visibleWithMeta(t *testing.T) {
	writer, reader := s.open(t)
	done := make(chan error, 1)
	go func() {
		var err error
		for i := 0; i < 50 && err == nil; i++ {
			err = writer.Put(t.Context(), "a/b", store.Bytes([]byte("x")), store.Meta{"k": "v"})
			if err == nil {
				err = writer.Delete(t.Context(), "a/b")
			}
		}
		done <- err
	}()
	for {
		select {
		case err := <-done:
			if err != nil {
				t.Error(err)
			}
			return
		default:
		}
		o, err := reader.Stat(t.Context(), "a/b")
		if err != nil && !errors.Is(err, store.ErrNotFound) || err == nil && o.Meta["k"] != "v" {
			t.Fatalf("%+v, %v; then the writer: %v", o, err, <-done)
		}
	}
}
