// Package vdisk lets tests in virtual time simulate power failures. It tells them which writes are durable, and
// gives each simulated host its own boot ID. Outside tests, it changes no behavior.
package vdisk

import (
	"os"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// Disk is the disk of a simulated host.
type Disk interface {
	// Syncing is called before f is synced, so that it sees only writes that the sync covers.
	Syncing(f *os.File)
	// BootID returns the host's boot ID in hexadecimal.
	BootID() string
}

// Of returns the simulated disk that holds a path, or nil. Only the init function of a test replaces it.
var Of = func(path string) Disk { return nil }

// Fdatasync is [unix.Fdatasync]. Use it for logs and WALs, which stay unsynced while time passes.
func Fdatasync(f *os.File) error {
	if d := Of(f.Name()); d != nil {
		d.Syncing(f)
	}
	return unix.Fdatasync(int(f.Fd()))
}

// BootID returns the kernel's boot ID on the host that holds f.
func BootID(f *os.File) (string, error) {
	if d := Of(f.Name()); d != nil {
		return d.BootID(), nil
	}
	if id := hostBootID.Load(); id != nil {
		return *id, nil
	}
	text, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err == nil {
		hostBootID.Store(new(string(text)))
	}
	return string(text), err
}

// hostBootID caches the kernel's boot ID. An error is not cached, because it may be a passing lack of descriptors.
var hostBootID atomic.Pointer[string]
