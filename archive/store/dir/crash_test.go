package dir_test

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/dir"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func write(t *testing.T, path, content string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
}

// files lists all files under root, except lock files.
func files(t *testing.T, root string) string {
	t.Helper()
	var all []string
	err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() && filepath.Base(filepath.Dir(path)) != "lock" {
			rel, err := filepath.Rel(root, path)
			if err != nil {
				return err
			}
			all = append(all, rel)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return strings.Join(all, " ")
}

func TestFiles(t *testing.T) {
	root := t.TempDir()
	s := open(t, root)
	at := time.Date(2026, 1, 2, 3, 4, 5, 678_000_000, time.UTC)
	if err := s.Put(t.Context(), "a/b.ltx", store.Bytes([]byte("x")), store.Meta{store.MetaTime: at.Format(time.RFC3339Nano)}); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Replace(t.Context(), "c", "", []byte("y"), nil); err != nil {
		t.Fatal(err)
	}
	if got, want := files(t, root), "a/b.ltx a/b.ltx~meta c"; got != want {
		t.Errorf("files %s, want %s", got, want)
	}
	info, err := os.Stat(filepath.Join(root, "a/b.ltx"))
	if err != nil || !info.ModTime().Equal(at) || info.Mode().Perm() != 0o600 {
		t.Errorf("a/b.ltx: %v %v, %v", info.ModTime(), info.Mode(), err)
	}
	if err := s.Delete(t.Context(), "a/b.ltx", "c"); err != nil {
		t.Fatal(err)
	}
	if got := files(t, root); got != "" {
		t.Errorf("files %s after delete", got)
	}
	if _, err := os.Stat(filepath.Join(root, "a")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("empty folder: %v", err)
	}
}

// Put writes an object's metadata file before its content. A crash between the two must leave no visible
// object, and the next Put of that key must not inherit the stale metadata.
func TestCrashBeforeContent(t *testing.T) {
	root := t.TempDir()
	write(t, filepath.Join(root, "a/b~meta"), `{"n":"1"}`)
	s := open(t, root)
	if _, err := s.Stat(t.Context(), "a/b"); !errors.Is(err, store.ErrNotFound) {
		t.Errorf("stat: %v", err)
	}
	for o, err := range s.List(t.Context(), "", "", true) {
		t.Errorf("listed %v, %v", o, err)
	}
	if err := s.Put(t.Context(), "a/b", store.Bytes([]byte("x")), nil); err != nil {
		t.Fatal(err)
	}
	if o, err := s.Stat(t.Context(), "a/b"); err != nil || len(o.Meta) != 0 {
		t.Errorf("%+v, %v", o, err)
	}
	write(t, filepath.Join(root, "a/c~meta"), `{"n":"1"}`)
	if err := s.Put(t.Context(), "a/c", store.Bytes([]byte("x")), store.Meta{"n": "2"}); err != nil {
		t.Fatal(err)
	}
	if o, err := s.Stat(t.Context(), "a/c"); err != nil || o.Meta["n"] != "2" {
		t.Errorf("%+v, %v", o, err)
	}
}

func TestDamagedMeta(t *testing.T) {
	root := t.TempDir()
	for _, content := range []string{"", "{", "[]", `{"n":1}`, `{"N":"x"}`, `{"n":"` + strings.Repeat("x", 100<<10) + `"}`} {
		write(t, filepath.Join(root, "a"), "content")
		write(t, filepath.Join(root, "a~meta"), content)
		if o, err := open(t, root).Stat(t.Context(), "a"); err == nil || !strings.Contains(err.Error(), "a~meta") {
			t.Errorf("metadata %.20s: %+v, %v", content, o, err)
		}
	}
}

// Temporary files of crashed writers are removed once they are old. Recent ones remain.
func TestSweep(t *testing.T) {
	root := t.TempDir()
	name := func(age time.Duration) string {
		return filepath.Join("~lsnode", "tmp", time.Now().UTC().Add(-age).Format("20060102T150405")+"-X")
	}
	old, young := name(25*time.Hour), name(time.Hour)
	write(t, filepath.Join(root, old), "x")
	write(t, filepath.Join(root, young), "x")
	s := open(t, root)
	if err := s.Put(t.Context(), "a", store.Bytes(nil), nil); err != nil {
		t.Fatal(err)
	}
	if got := files(t, root); got != "a "+young {
		t.Errorf("files %s", got)
	}
}

// Symbolic links cannot be used to escape the directory.
func TestEscape(t *testing.T) {
	outside, root := t.TempDir(), t.TempDir()
	write(t, filepath.Join(outside, "secret"), "secret")
	for name, to := range map[string]string{"link": outside, "file": filepath.Join(outside, "secret")} {
		if err := os.Symlink(to, filepath.Join(root, name)); err != nil {
			t.Fatal(err)
		}
	}
	s := open(t, root)
	for _, key := range []string{"link/secret", "file"} {
		if r, _, err := s.Get(t.Context(), key, 0, -1); err == nil {
			t.Errorf("got %s: %v", key, r.Close())
		}
		if err := s.Put(t.Context(), key, store.Bytes([]byte("x")), nil); err == nil {
			t.Errorf("put %s", key)
		}
		if _, err := s.Replace(t.Context(), key, "", []byte("x"), nil); err == nil {
			t.Errorf("replaced %s", key)
		}
	}
	if err := s.Put(t.Context(), "link/new", store.Bytes([]byte("x")), nil); err == nil {
		t.Error("put link/new")
	}
	// Delete may fail or succeed, but it must not remove the file outside the store.
	_ = s.Delete(t.Context(), "link/secret")
	if got := files(t, outside); got != "secret" {
		t.Errorf("outside: %s", got)
	}
}

// Files written by Litestream have no metadata file. Stat must accept them, and must not create any files in
// the store.
func TestForeign(t *testing.T) {
	root := t.TempDir()
	write(t, filepath.Join(root, "ltx/0/0000000000000001-0000000000000001.ltx"), "x")
	b := open(t, root)
	o, err := b.Stat(t.Context(), "ltx/0/0000000000000001-0000000000000001.ltx")
	if err != nil || o.Size != 1 || o.Meta != nil {
		t.Errorf("%+v, %v", o, err)
	}
	if got := files(t, root); strings.Contains(got, "~") {
		t.Errorf("reading wrote: %s", got)
	}
}

// Put fails on a full disk and leaves no files behind.
func TestFull(t *testing.T) {
	testenv.Extended(t, "mounts a file system")
	if os.Getuid() != 0 {
		testenv.Missing(t, testenv.Root, "needs root to mount a small file system")
	}
	root := t.TempDir()
	if out, err := exec.Command("mount", "-t", "tmpfs", "-o", "size=1m", "tmpfs", root).CombinedOutput(); err != nil {
		testenv.Missing(t, testenv.Root, "mount: %v: %s", err, out)
	}
	defer exec.Command("umount", root).Run()
	s := open(t, root)
	err := s.Put(t.Context(), "large", store.Bytes(make([]byte, 2<<20)), store.Meta{"k": "v"})
	if !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("put: %v", err)
	}
	if got := files(t, root); got != "" {
		t.Errorf("left behind: %s", got)
	}
	if err := s.Put(t.Context(), "small", store.Bytes(make([]byte, 1<<10)), nil); err != nil {
		t.Error(err)
	}
}

// A process killed during Put leaves either a complete object or none.
func TestKilled(t *testing.T) {
	testenv.Extended(t, "is slow")
	if root := os.Getenv("LSNODE_TEST_DIR"); root != "" {
		s, err := dir.New(root, nil)
		for err == nil {
			for _, key := range []string{"a/1", "a/2", "a/3"} {
				if err = s.Put(t.Context(), key, store.Bytes(make([]byte, 100<<10)), store.Meta{"k": "v"}); errors.Is(err, store.ErrExists) {
					err = s.Delete(t.Context(), key)
				}
			}
		}
		t.Fatal(err)
	}
	root := t.TempDir()
	for i := range 20 {
		cmd := exec.Command(os.Args[0], "-test.run", "^TestKilled$")
		cmd.Env = append(os.Environ(), "LSNODE_TEST_DIR="+root)
		cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		time.Sleep(30*time.Millisecond + time.Duration(i)*3*time.Millisecond) // vary the moment of the kill
		if err := cmd.Process.Kill(); err != nil {
			t.Fatal(err)
		}
		_ = cmd.Wait() // The error only says that the process was killed.
		s := open(t, root)
		for o, err := range s.List(t.Context(), "", "", false) {
			if err != nil {
				t.Fatal(err)
			}
			r, o, err := s.Get(t.Context(), o.Key, 0, -1)
			if err != nil {
				t.Fatal(err)
			}
			n, err := io.Copy(io.Discard, r)
			if err := errors.Join(err, r.Close()); err != nil || n != 100<<10 || o.Meta["k"] != "v" {
				t.Errorf("%s: %d bytes, %v, %v", o.Key, n, o.Meta, err)
			}
		}
		// Delete and Put must not block on a lock that the killed process held.
		if err := s.Delete(t.Context(), "a/1"); err != nil {
			t.Fatal(err)
		}
		if err := s.Put(t.Context(), "a/1", store.Bytes(make([]byte, 100<<10)), store.Meta{"k": "v"}); err != nil {
			t.Fatal(err)
		}
	}
}
