package sftp_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/dir"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// content returns n bytes of a pattern with a long period.
func content(n int) []byte {
	b := make([]byte, n)
	for i := range b {
		b[i] = byte(i>>16 ^ i>>8 ^ i)
	}
	return b
}

// hookedBody is a body that calls hook the first time it is read at or beyond a given offset.
type hookedBody struct {
	*bytes.Reader
	at   int64
	once sync.Once
	hook func()
}

func (b *hookedBody) ReadAt(p []byte, off int64) (int, error) {
	if off >= b.at {
		b.once.Do(b.hook)
	}
	return b.Reader.ReadAt(p, off)
}

func readAll(t *testing.T, s store.Store, key string) ([]byte, store.Object) {
	t.Helper()
	r, o, err := s.Get(t.Context(), key, 0, -1)
	if err != nil {
		t.Fatal(err)
	}
	b, err := io.ReadAll(r)
	if err := errors.Join(err, r.Close()); err != nil {
		t.Fatal(err)
	}
	return b, o
}

// If the server dies during a Put, the Put is retried and the first attempt leaves no files.
func TestKilledInPut(t *testing.T) {
	server, root := serve(t, "internal-sftp"), t.TempDir()
	s := open(t, options(server, root))
	want := content(3 << 20)
	body := &hookedBody{Reader: bytes.NewReader(want), at: 1 << 20, hook: server.Kill}
	if err := s.Put(t.Context(), "a/b", body, store.Meta{"k": "v"}); err != nil {
		t.Fatal(err)
	}
	if b, o := readAll(t, s, "a/b"); !bytes.Equal(b, want) || o.Meta["k"] != "v" {
		t.Errorf("got %d bytes, %v", len(b), o.Meta)
	}
	if server.Accepted() != 2 {
		t.Errorf("%d connections, want one more after the first was lost", server.Accepted())
	}
	if got := listFiles(t, root); got != "a/b a/b~meta" {
		t.Errorf("files %s", got)
	}
}

// listFiles returns the sorted names of all files under root, joined by spaces.
func listFiles(t *testing.T, root string) string {
	t.Helper()
	out, err := exec.Command("find", root, "-type", "f", "-printf", "%P\n").Output()
	if err != nil {
		t.Fatal(err)
	}
	names := strings.Fields(string(out))
	slices.Sort(names)
	return strings.Join(names, " ")
}

// A read resumes at the same offset after the server dies, unless the object has changed.
func TestKilledInGet(t *testing.T) {
	server := serve(t, "internal-sftp")
	s := open(t, options(server, t.TempDir()))
	want := content(3 << 20)
	if err := s.Put(t.Context(), "a", store.Bytes(want), nil); err != nil {
		t.Fatal(err)
	}
	for _, changed := range []bool{false, true} {
		r, o, err := s.Get(t.Context(), "a", 100, -1)
		if err != nil {
			t.Fatal(err)
		}
		got := make([]byte, 2000)
		if _, err := io.ReadFull(r, got); err != nil {
			t.Fatal(err)
		}
		server.Kill()
		if changed {
			if _, err := s.Replace(t.Context(), "a", o.Version, []byte("other"), nil); err != nil {
				t.Fatal(err)
			}
		}
		rest, err := io.ReadAll(r)
		if err := r.Close(); err != nil {
			t.Error(err)
		}
		if changed && !errors.Is(err, store.ErrChanged) {
			t.Errorf("read on in another object: %v", err)
		}
		if !changed && (err != nil || !bytes.Equal(append(got, rest...), want[100:])) {
			t.Errorf("%d bytes and then %d: %v", len(got), len(rest), err)
		}
	}
}

// Operations fail after the configured attempts while the server is down, and succeed once it is back.
func TestDown(t *testing.T) {
	server := serve(t, "internal-sftp")
	s := open(t, withAttempts(options(server, t.TempDir()), 2))
	if err := s.Put(t.Context(), "a", store.Bytes([]byte("x")), nil); err != nil {
		t.Fatal(err)
	}
	server.Stop()
	_, err := s.Stat(t.Context(), "a")
	wantErrorContains(t, err, "connect to "+server.Address())
	if errors.Is(err, store.ErrNotFound) || errors.Is(err, store.ErrDenied) {
		t.Errorf("down is taken for an answer: %v", err)
	}
	for _, err := range s.List(t.Context(), "", "", false) {
		wantErrorContains(t, err, "connect to "+server.Address())
	}
	server.Resume()
	if _, err := s.Stat(t.Context(), "a"); err != nil {
		t.Error(err)
	}
}

// If the server stops responding, the store times out and reconnects. A canceled call returns without
// waiting for the timeout.
func TestSilent(t *testing.T) {
	server, root := serve(t, "internal-sftp"), t.TempDir()
	o := options(server, root)
	o.Timeout = 2 * time.Second
	s := open(t, o)
	if err := s.Put(t.Context(), "a", store.Bytes([]byte("x")), nil); err != nil {
		t.Fatal(err)
	}
	server.Freeze()
	if _, err := s.Stat(t.Context(), "a"); err != nil {
		t.Error(err)
	}

	o.Timeout = time.Hour
	s = open(t, o)
	r, _, err := s.Get(t.Context(), "a", 0, -1)
	if err != nil {
		t.Fatal(err)
	}
	server.Freeze()
	ctx, cancel := context.WithCancel(t.Context())
	// The timing does not matter: Put must return context.Canceled if ctx is canceled before or during the
	// call.
	time.AfterFunc(10*time.Millisecond, cancel)
	if err := s.Put(ctx, "b", store.Bytes([]byte("x")), nil); !errors.Is(err, context.Canceled) {
		t.Errorf("put: %v", err)
	}
	if err := r.Close(); err != nil {
		t.Error(err)
	}
}

// Concurrent calls share one connection.
func TestOneConnection(t *testing.T) {
	server := serve(t, "internal-sftp")
	s := open(t, options(server, t.TempDir()))
	var all sync.WaitGroup
	for range 20 {
		all.Go(func() {
			if _, err := s.Stat(t.Context(), "a"); !errors.Is(err, store.ErrNotFound) {
				t.Error(err)
			}
		})
	}
	all.Wait()
	if server.Accepted() != 1 {
		t.Errorf("%d connections", server.Accepted())
	}
}

// The directory store and the SFTP store read each other's objects, with the same metadata and times.
func TestSameDirectory(t *testing.T) {
	server, root := serve(t, "internal-sftp"), t.TempDir()
	there := open(t, options(server, root))
	here, err := dir.New(root, nil)
	if err != nil {
		t.Fatal(err)
	}
	at := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	meta := store.Meta{store.MetaTime: at.Format(time.RFC3339Nano), "k": "v"}
	for key, pair := range map[string][2]store.Store{"a/1": {there, here}, "a/2": {here, there}} {
		if err := pair[0].Put(t.Context(), key, store.Bytes([]byte(key)), meta); err != nil {
			t.Fatal(err)
		}
		if b, o := readAll(t, pair[1], key); string(b) != key || o.Meta["k"] != "v" || !o.Modified.Equal(at) {
			t.Errorf("%s: %q, %+v", key, b, o)
		}
		info, err := os.Stat(filepath.Join(root, key))
		if err != nil || !info.ModTime().Equal(at) || info.Mode().Perm() != 0o600 {
			t.Errorf("%s: %v %v, %v", key, info.ModTime(), info.Mode(), err)
		}
	}
}

// On a full disk, Put returns an error that names the cause and leaves no files behind.
func TestFull(t *testing.T) {
	if os.Getuid() != 0 {
		testenv.Missing(t, testenv.Root, "needs root to mount a small file system")
	}
	server, root := serve(t, "internal-sftp"), t.TempDir()
	if out, err := exec.Command("mount", "-t", "tmpfs", "-o", "size=1m", "tmpfs", root).CombinedOutput(); err != nil {
		testenv.Missing(t, testenv.Root, "mount: %v: %s", err, out)
	}
	defer exec.Command("umount", "--lazy", root).Run()
	s := open(t, options(server, root))
	wantErrorContains(t, s.Put(t.Context(), "large", store.Bytes(make([]byte, 2<<20)), store.Meta{"k": "v"}), "disk is full")
	if got := listFiles(t, root); got != "" {
		t.Errorf("left behind: %s", got)
	}
	if err := s.Put(t.Context(), "small", store.Bytes(make([]byte, 1<<10)), nil); err != nil {
		t.Error(err)
	}
}

// A read-only account can read objects and gets an explanatory error when it writes.
func TestReadOnly(t *testing.T) {
	root := t.TempDir()
	if err := open(t, options(serve(t, "internal-sftp"), root)).Put(t.Context(), "a", store.Bytes([]byte("x")), nil); err != nil {
		t.Fatal(err)
	}
	for command, why := range map[string]string{
		"internal-sftp -R":       "configured as read-only",
		"internal-sftp -P mkdir": "lacks permission in " + root,
	} {
		s := open(t, options(serve(t, command), root))
		if b, _ := readAll(t, s, "a"); string(b) != "x" {
			t.Errorf("%s: got %q", command, b)
		}
		err := s.Put(t.Context(), "b", store.Bytes([]byte("x")), nil)
		wantErrorContains(t, err, why)
	}
}
