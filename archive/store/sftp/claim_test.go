package sftp

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/testcluster/sshserver"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// storeWithHeldClaim simulates another writer that has uploaded new content for key and still holds the lock on
// it. It returns a store to test, the other writer's lock, and the directory that both use.
func storeWithHeldClaim(t *testing.T, key string) (*Store, *claim, string) {
	t.Helper()
	testenv.Extended(t, "starts an SSH server")
	server, err := sshserver.Start(t.TempDir(), "internal-sftp")
	if errors.Is(err, sshserver.ErrMissing) {
		testenv.Missing(t, testenv.Tools, "%v", err)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = server.Close() })
	root := t.TempDir()
	var both [2]*Store
	for i := range both {
		both[i], err = New(Options{
			User: server.User(), Host: server.Address(), Path: root, Key: server.KeyFile(), KnownHosts: server.KnownHostsFile(),
			Patience: 50 * time.Millisecond,
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	c, err := both[1].connect(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	k, err := both[1].newClaim(c, "key")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{newContent, newMeta} {
		if err := k.write(t.Context(), name, store.Bytes([]byte(`{"late":"yes"}`)), time.Now()); err != nil {
			t.Fatal(err)
		}
	}
	if err := k.acquire(t.Context(), key); err != nil {
		t.Fatal(err)
	}
	return both[0], k, root
}

// A writer whose lock was removed as stale by another writer can no longer create, replace or delete the
// object.
func TestBrokenClaim(t *testing.T) {
	s, late, _ := storeWithHeldClaim(t, "a/b")
	meta := store.Meta{"k": "v"}
	if err := s.Put(t.Context(), "a/b", store.Bytes([]byte("x")), meta); err != nil {
		t.Fatal(err)
	}
	for what, err := range map[string]error{
		"create":  late.install("a/b", true, true),
		"replace": late.install("a/b", false, false),
		"delete":  errors.Join(late.remove(s.path("a/b"), oldContent), late.remove(s.path("a/b~meta"), oldMeta)),
	} {
		if !errors.Is(err, errBroken) {
			t.Errorf("%s: %v", what, err)
		}
	}
	if o, err := s.Stat(t.Context(), "a/b"); err != nil || o.Size != 1 || o.Meta["k"] != "v" {
		t.Errorf("%+v, %v", o, err)
	}
}

// A lock on a key excludes other writers. While the first writer holds the lock, a second writer starts a Put.
// The first writer then creates the object, so the Put fails with ErrExists.
func TestClaimHolds(t *testing.T) {
	s, first, _ := storeWithHeldClaim(t, "a")
	s.options.Patience = time.Hour
	done := make(chan error, 1)
	go func() { done <- s.Put(t.Context(), "a", store.Bytes([]byte("x")), nil) }()
	if err := s.Put(t.Context(), "b", store.Bytes([]byte("x")), nil); err != nil { // other keys are not blocked
		t.Error(err)
	}
	if err := first.install("a", true, true); err != nil {
		t.Fatal(err)
	}
	first.release()
	if err := <-done; !errors.Is(err, store.ErrExists) {
		t.Errorf("put after another one: %v", err)
	}
	if o, err := s.Stat(t.Context(), "a"); err != nil || o.Meta["late"] != "yes" {
		t.Errorf("%+v, %v", o, err)
	}
}

// Leftovers of crashed writers are removed once they are old. Recent ones remain.
func TestSweep(t *testing.T) {
	s, young, root := storeWithHeldClaim(t, "a")
	const old = "20200102T030405-X"
	for _, dir := range []string{newDir + "/" + old, claimDir + "/0123"} {
		if err := errors.Join(os.MkdirAll(filepath.Join(root, dir, old), 0o700), os.WriteFile(filepath.Join(root, dir, old, newContent), nil, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.Put(t.Context(), "b", store.Bytes(nil), nil); err != nil {
		t.Fatal(err)
	}
	left, err := filepath.Glob(filepath.Join(root, private, "*", "*", "*"))
	if err != nil || len(left) != 1 || left[0] != young.dir {
		t.Errorf("left: %v, %v; want %s", left, err, young.dir)
	}
}
