package identity_test

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/cluster/identity"
)

func load(t *testing.T, dir string) *identity.Identity {
	t.Helper()
	id, err := identity.Load(dir)
	if err != nil {
		t.Fatal(err)
	}
	return id
}

func TestIdentityStays(t *testing.T) {
	dir := t.TempDir()
	id := load(t, dir)
	if !identity.ValidID(id.Node()) || id.Cluster() != "" {
		t.Errorf("new: %q, %q", id.Node(), id.Cluster())
	}
	cluster := identity.NewID()
	for range 2 {
		if err := id.SetCluster(cluster); err != nil {
			t.Fatal(err)
		}
	}
	if err := id.SetCluster(identity.NewID()); !errors.Is(err, identity.ErrOtherCluster) {
		t.Errorf("another cluster: %v", err)
	}
	if err := id.SetCluster("x"); err == nil {
		t.Error("set to no ID")
	}
	again := load(t, dir)
	if again.Node() != id.Node() || again.Cluster() != cluster {
		t.Errorf("read back: %q, %q", again.Node(), again.Cluster())
	}
	if load(t, t.TempDir()).Node() == id.Node() {
		t.Error("two data dirs are one node")
	}
}

// A witness is a voter that stores no databases. That setting must survive a reload of the node's identity. A
// witness's identity.json must have format version 2, so that binaries without witness support reject it.
func TestIdentityOfWitness(t *testing.T) {
	dir := t.TempDir()
	id, err := identity.Load(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, witness := range []bool{true, false} {
		if err := id.SetWitness(witness); err != nil {
			t.Fatal(err)
		}
		if id, err = identity.Load(dir); err != nil || id.Witness() != witness {
			t.Fatalf("witness %v is read as %v: %v", witness, id.Witness(), err)
		}
		text, err := os.ReadFile(filepath.Join(dir, "identity.json"))
		if err != nil || strings.Contains(string(text), `"version": 2`) != witness {
			t.Errorf("witness %v: %s, %v", witness, text, err)
		}
	}
}

func TestIdentityRefused(t *testing.T) {
	for what, text := range map[string]string{
		"empty": "", "cut": `{"version":1,`, "no ID": `{"version":1}`,
		"newer":         `{"version":3,"node":"` + identity.NewID() + `"}`,
		"no version":    `{"node":"` + identity.NewID() + `"}`,
		"no witness":    `{"version":2,"node":"` + identity.NewID() + `"}`,
		"unknown field": `{"version":1,"node":"` + identity.NewID() + `","x":1}`,
		"bad cluster":   `{"version":1,"node":"` + identity.NewID() + `","cluster":"../.."}`,
		"huge":          strings.Repeat(" ", 1<<20),
	} {
		dir := t.TempDir()
		path := filepath.Join(dir, "identity.json")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		_, err := identity.Load(dir)
		if err == nil {
			t.Errorf("%s: accepted", what)
		} else if what == "newer" && !strings.Contains(err.Error(), "identity.json: written by a newer lsnode (format version 3, supported up to 2); upgrade this node") {
			t.Errorf("newer: %v", err)
		} else if what != "newer" && strings.Contains(err.Error(), "upgrade") {
			t.Errorf("%s: %v", what, err)
		}
		if got, _ := os.ReadFile(path); string(got) != text {
			t.Errorf("%s: the file was changed", what)
		}
	}
}

// Release frees the data directory lock even while a duplicate of the lock file's descriptor is open. A child
// process holds such a duplicate between fork and exec.
func TestLockIsReleasedWhileAProcessStarts(t *testing.T) {
	dir := t.TempDir()
	lock, err := identity.Acquire(dir, "n1")
	if err != nil {
		t.Fatal(err)
	}
	links, err := filepath.Glob("/proc/self/fd/*")
	if err != nil {
		t.Fatal(err)
	}
	kept := -1
	for _, link := range links {
		if to, err := os.Readlink(link); err == nil && to == filepath.Join(dir, "lock") {
			fd, err := strconv.Atoi(filepath.Base(link))
			if err != nil {
				t.Fatal(err)
			}
			if kept, err = unix.Dup(fd); err != nil {
				t.Fatal(err)
			}
			defer unix.Close(kept)
		}
	}
	if kept < 0 {
		t.Fatal("the lock is not open")
	}
	if err := lock.Release(); err != nil {
		t.Fatal(err)
	}
	lock, err = identity.Acquire(dir, "n1 again")
	if err != nil {
		t.Fatal(err)
	}
	if err := lock.Release(); err != nil {
		t.Error(err)
	}
}

func TestLock(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	lock, err := identity.Acquire(dir, "lsnode n1\non this port")
	if err != nil {
		t.Fatal(err)
	}
	_, err = identity.Acquire(dir, "lsnode n2")
	if !errors.Is(err, identity.ErrLocked) || !strings.Contains(err.Error(), "lsnode n1 on this port") {
		t.Errorf("second: %v", err)
	}
	// The lock also excludes other processes.
	if flock, err := exec.LookPath("flock"); err == nil {
		if err := exec.Command(flock, "-n", filepath.Join(dir, "lock"), "true").Run(); err == nil {
			t.Error("another process got the lock")
		}
	}
	if err := lock.Release(); err != nil {
		t.Error(err)
	}
	lock, err = identity.Acquire(dir, "lsnode n2")
	if err != nil {
		t.Fatal(err)
	}
	if err := lock.Release(); err != nil {
		t.Error(err)
	}
}
