package storetest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/lsnode/lsnode/archive/store"
)

func (s suite) list(t *testing.T) {
	first, second := s.open(t)
	all := []string{"a-b/x", "a.b", "a/b-/q", "a/b-c", "a/b/1", "a/b/2", "a/bc", "a/c/d/e", "b", "ba/z"}
	if len(listKeys(t, first, "", "", false)) != 0 {
		t.Error("an empty store has keys")
	}
	for i, key := range slices.Backward(all) {
		put(t, first, key, content(int64(i)), store.Meta{"k": "v"})
	}
	for _, tt := range []struct {
		prefix, after string
		delimited     bool
		want          string
	}{
		{"", "", false, strings.Join(all, " ")},
		{"", "", true, "a-b/ a.b a/ b ba/"},
		{"", "a/", true, "b ba/"},
		{"", "a/b/1", false, "a/b/2 a/bc a/c/d/e b ba/z"},
		{"", "a/b/1", true, "b ba/"},
		{"", "a0", true, "b ba/"},
		{"", "zz", false, ""},
		{"a/", "", false, "a/b-/q a/b-c a/b/1 a/b/2 a/bc a/c/d/e"},
		{"a/", "", true, "a/b-/ a/b-c a/b/ a/bc a/c/"},
		{"a/", "a/b/", true, "a/bc a/c/"},
		{"a/b", "", false, "a/b-/q a/b-c a/b/1 a/b/2 a/bc"},
		{"a/b", "", true, "a/b-/ a/b-c a/b/ a/bc"},
		{"a/b/", "a/b/0", false, "a/b/1 a/b/2"},
		{"a/b/", "a/b/1", true, "a/b/2"},
		{"a/c", "", true, "a/c/"},
		{"b", "", false, "b ba/z"},
		{"b", "b", false, "ba/z"},
		{"absent/", "", false, ""},
		{"absent", "", true, ""},
		{"b/", "", true, ""},
	} {
		got := strings.Join(listKeys(t, second, tt.prefix, tt.after, tt.delimited), " ")
		if got != tt.want {
			t.Errorf("list %q after %q, delimited %v:\n got %s\nwant %s", tt.prefix, tt.after, tt.delimited, got, tt.want)
		}
	}
	for o, err := range second.List(t.Context(), "a/", "", false) {
		if err != nil {
			t.Fatal(err)
		}
		if o.Size != int64(slices.Index(all, o.Key)) || o.Modified.IsZero() || o.Meta != nil {
			t.Errorf("listed %+v", o)
		}
	}
}

func (s suite) listMany(t *testing.T) {
	first, second := s.open(t)
	want := make([]string, s.Many)
	for i := range want {
		want[i] = fmt.Sprintf("db/0000/%016x", i*7)
	}
	var next atomic.Int64
	errs := race(8, func(int) error {
		for {
			i := int(next.Add(1)) - 1
			if i >= len(want) {
				return nil
			}
			if err := first.Put(t.Context(), want[i], store.Bytes([]byte{1}), nil); err != nil {
				return err
			}
		}
	})
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
	put(t, first, "db/0001/x", nil, nil)
	if got := listKeys(t, second, "db/0000/", "", true); !slices.Equal(got, want) {
		t.Errorf("listed %d keys, want %d", len(got), len(want))
	}
	if got := listKeys(t, second, "db/", want[10], false); !slices.Equal(got, append(slices.Clone(want[11:]), "db/0001/x")) {
		t.Errorf("listed %d keys after the eleventh of %d", len(got), len(want))
	}
	if got := listKeys(t, second, "db/", "", true); strings.Join(got, " ") != "db/0000/ db/0001/" {
		t.Errorf("listed folders %v", got)
	}
	n := 0
	for _, err := range second.List(t.Context(), "", "", false) {
		if err != nil {
			t.Fatal(err)
		}
		if n++; n == 3 {
			break
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var err error
	for _, err = range second.List(ctx, "", "", false) {
		cancel() // The listing must fail with context.Canceled, at the latest before its next page.
	}
	expect(t, "list on", err, context.Canceled)
	if err := second.Delete(t.Context(), append(want, "db/0001/x")...); err != nil {
		t.Fatal(err)
	}
	if got := listKeys(t, first, "", "", false); len(got) != 0 {
		t.Errorf("%d keys after all were deleted", len(got))
	}
}

// listFolders tests delimited listings with many directories.
func (s suite) listFolders(t *testing.T) {
	first, second := s.open(t)
	n := s.Many / 10
	want := make([]string, n)
	for i := range want {
		want[i] = fmt.Sprintf("db%04d/", i)
		put(t, first, want[i]+"epoch.json", nil, nil)
		put(t, first, want[i]+"0000/x", nil, nil)
	}
	if got := listKeys(t, second, "", "", true); !slices.Equal(got, want) {
		t.Errorf("listed %v", got)
	}
	if got := listKeys(t, second, "db", want[n/2], true); !slices.Equal(got, want[n/2+1:]) {
		t.Errorf("listed after %s: %v", want[n/2], got)
	}
}

func (s suite) delete(t *testing.T) {
	first, second := s.open(t)
	ctx := t.Context()
	expect(t, "delete in an empty store", first.Delete(ctx, "absent", "a/b/c"), nil)
	expect(t, "delete nothing", first.Delete(ctx), nil)
	for _, key := range []string{"a/b/c", "a/b/d", "e"} {
		put(t, first, key, []byte(key), store.Meta{"k": "v"})
	}
	expect(t, "delete folder", second.Delete(ctx, "a/b"), nil)
	expect(t, "delete", second.Delete(ctx, "a/b/c", "a/b/x", "e", "e"), nil)
	if got := listKeys(t, first, "", "", false); strings.Join(got, " ") != "a/b/d" {
		t.Errorf("left: %v", got)
	}
	_, err := first.Stat(ctx, "e")
	expect(t, "stat", err, store.ErrNotFound)
	expect(t, "delete the last one", second.Delete(ctx, "a/b/d"), nil)
	if got := listKeys(t, first, "", "", true); len(got) != 0 {
		t.Errorf("left: %v", got)
	}
	put(t, second, "a/b/c", []byte("again"), nil)
	if b, o := get(t, first, "a/b/c", 0, -1); string(b) != "again" || len(o.Meta) != 0 {
		t.Errorf("after delete and put: %q, %v", b, o.Meta)
	}
}

// keys checks that invalid keys, prefixes and metadata are rejected without effect, and that unusual valid
// keys work.
func (s suite) keys(t *testing.T) {
	st, _ := s.open(t)
	ctx := t.Context()
	for _, key := range []string{
		"", "/", "/a", "a/", "a//b", ".", "..", "../x", "a/../b", "a/.", "a b", "a\x00b", "a\nb", "ä", "a~meta", "~lsnode/x",
		`a\b`, "a%2e", "a*",
		strings.Repeat("x", 300), strings.Repeat("x/", 300) + "x",
	} {
		expect(t, "put "+key, st.Put(ctx, key, store.Bytes(nil), nil), store.ErrKey)
		_, err := st.Replace(ctx, key, "", nil, nil)
		expect(t, "replace "+key, err, store.ErrKey)
		_, _, err = st.Get(ctx, key, 0, -1)
		expect(t, "get "+key, err, store.ErrKey)
		_, err = st.Stat(ctx, key)
		expect(t, "stat "+key, err, store.ErrKey)
		expect(t, "delete "+key, st.Delete(ctx, "fine", key), store.ErrKey)
	}
	for _, prefix := range []string{"/", "../", "a//", "a b", "~"} {
		for _, err := range st.List(ctx, prefix, "", false) {
			expect(t, "list "+prefix, err, store.ErrKey)
		}
	}
	for _, meta := range []store.Meta{{"": "x"}, {"Upper": "x"}, {"a_b": "x"}, {"a": "x\ny"}, {"a": "ü"}, {"a": " x"},
		{"a": strings.Repeat("x", 3000)}} {
		expect(t, fmt.Sprint("put with ", meta), st.Put(ctx, "fine", store.Bytes(nil), meta), store.ErrKey)
	}
	if got := listKeys(t, st, "", "", false); len(got) != 0 {
		t.Errorf("keys %v", got)
	}
	for _, key := range []string{"...", "a..b", ".hidden", "-", "_", "x.tmp", strings.Repeat("y", 200),
		strings.Repeat("y/", 40) + "end"} {
		put(t, st, key, []byte("x"), store.Meta{"k": "v"})
		if b, o := get(t, st, key, 0, -1); string(b) != "x" || o.Meta["k"] != "v" {
			t.Errorf("%s: %q, %v", key, b, o.Meta)
		}
	}
}

func (s suite) canceled(t *testing.T) {
	st, _ := s.open(t)
	put(t, st, "there", []byte("content"), nil)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	expect(t, "put", st.Put(ctx, "new", store.Bytes([]byte("x")), nil), context.Canceled)
	_, err := st.Replace(ctx, "new", "", []byte("x"), nil)
	expect(t, "replace", err, context.Canceled)
	_, _, err = st.Get(ctx, "there", 0, -1)
	expect(t, "get", err, context.Canceled)
	_, err = st.Stat(ctx, "there")
	expect(t, "stat", err, context.Canceled)
	expect(t, "delete", st.Delete(ctx, "there"), context.Canceled)
	err = nil
	for _, err = range st.List(ctx, "", "", false) {
	}
	expect(t, "list", err, context.Canceled)
	if got := listKeys(t, st, "", "", false); strings.Join(got, " ") != "there" {
		t.Errorf("keys %v", got)
	}
	reading, stop := context.WithCancel(t.Context())
	r, _, err := st.Get(reading, "there", 0, -1)
	if err != nil {
		t.Fatal(err)
	}
	stop()
	_, err = io.ReadAll(r)
	expect(t, "read on", errors.Join(err, r.Close()), context.Canceled)
}

// failingBody is an upload body of which only the first b.good bytes are readable. Reading further fails with
// errBroken.
type failingBody struct{ size, good int64 }

var errBroken = errors.New("disk is broken")

func (b failingBody) Size() int64 { return b.size }

func (b failingBody) ReadAt(p []byte, off int64) (int, error) {
	n := min(int64(len(p)), b.good-off)
	if n < int64(len(p)) {
		return int(max(0, n)), errBroken
	}
	return int(n), nil
}

func (s suite) brokenBody(t *testing.T) {
	st, _ := s.open(t)
	for _, body := range []failingBody{{100, 0}, {100, 50}, {s.Large, s.Large - 1}} {
		expect(t, fmt.Sprintf("put with a body that breaks at %d", body.good),
			st.Put(t.Context(), "half", body, store.Meta{"k": "v"}), errBroken)
	}
	if got := listKeys(t, st, "", "", false); len(got) != 0 {
		t.Errorf("keys %v after broken bodies", got)
	}
	put(t, st, "half", []byte("whole"), nil)
}

func (s suite) check(t *testing.T) {
	st, _ := s.open(t)
	put(t, st, "x", nil, nil)
	if err := store.Check(t.Context(), st); err != nil {
		t.Error(err)
	}
	if got := listKeys(t, st, "", "", false); strings.Join(got, " ") != "x" {
		t.Errorf("keys %v after a check", got)
	}
}
