package txlog

import (
	"io"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/internal/sys/durable"
	"github.com/lsnode/lsnode/internal/sys/ondisk"
	"github.com/lsnode/lsnode/internal/sys/vdisk"
)

// fileSystem abstracts the log's directory so that tests can inject faults. Names are base names without a
// directory.
type fileSystem interface {
	// Create creates a file, which must not exist yet. Its name is durable after SyncDir.
	Create(name string) (file, error)
	// Open opens an existing file for reading and writing.
	Open(name string) (file, error)
	// Remove removes a file. The removal is durable after SyncDir. Open handles to the file remain usable.
	Remove(name string) error
	// Rename gives a file another name, and replaces any file of that name. The change is durable after SyncDir.
	Rename(from, to string) error
	// List returns the names of all files.
	List() ([]string, error)
	// SyncDir makes created and removed names durable.
	SyncDir() error
}

// file is one file of the log. ReadAt may be called concurrently with any method.
type file interface {
	io.ReaderAt
	io.WriterAt
	// Truncate sets the file's size.
	Truncate(size int64) error
	// Sync makes the content and size durable. After an error, the state of everything written since the last
	// Sync is unknown.
	Sync() error
	// DiffersOnDisk reports whether the disk lacks any of the synced bytes from an offset onward.
	DiffersOnDisk(from int64) (bool, error)
	// Size returns the file's size in bytes.
	Size() (int64, error)
	// Close releases the file.
	Close() error
}

// osDir implements fileSystem with a real directory.
type osDir string

var (
	_ fileSystem = osDir("")
	_ file       = osFile{}
)

func (d osDir) Create(name string) (file, error) { return d.open(name, os.O_CREATE|os.O_EXCL) }

func (d osDir) Open(name string) (file, error) { return d.open(name, 0) }

func (d osDir) open(name string, flags int) (file, error) {
	f, err := os.OpenFile(filepath.Join(string(d), name), os.O_RDWR|flags, 0o600)
	if err != nil {
		return nil, err
	}
	return osFile{f}, nil
}

func (d osDir) Remove(name string) error { return os.Remove(filepath.Join(string(d), name)) }

func (d osDir) Rename(from, to string) error {
	return os.Rename(filepath.Join(string(d), from), filepath.Join(string(d), to))
}

func (d osDir) List() ([]string, error) {
	entries, err := os.ReadDir(string(d))
	if err != nil {
		return nil, err
	}
	names := make([]string, len(entries))
	for i, e := range entries {
		names[i] = e.Name()
	}
	return names, nil
}

func (d osDir) SyncDir() error { return durable.SyncDir(string(d)) }

type osFile struct{ *os.File }

// Sync calls fdatasync, which persists the file's size but not its timestamps.
func (f osFile) Sync() error {
	for {
		if err := vdisk.Fdatasync(f.File); err != unix.EINTR {
			return os.NewSyscallError("fdatasync", err)
		}
	}
}

func (f osFile) DiffersOnDisk(from int64) (bool, error) { return ondisk.Differs(f.File, from) }

func (f osFile) Size() (int64, error) {
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}
