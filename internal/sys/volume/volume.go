// Package volume remembers the separate mounts that hold a node's databases, and reports when one is absent.
//
// Without its volume, a database looks lost. A node would recreate it beneath the mount point, and that stale file
// would replace the database the next time that the volume is late.
//
// Each volume has a record in the data directory. An operator removes it to move off that volume.
package volume

import (
	"fmt"
	"hash/crc32"
	"log/slog"
	"os"
	"path/filepath"
	"sync"

	"github.com/lsnode/lsnode/internal/sys/durable"
	"github.com/lsnode/lsnode/internal/sys/symlink"
)

const recordVersion = 1

// record is the content of a file in DATA-DIR/volumes.
type record struct {
	Version int `json:"version"`
	mount
}

// Set holds the volumes of one node. It is safe for concurrent use. Check and Record do nothing on a nil Set.
type Set struct {
	dir     string
	log     *slog.Logger
	known   sync.Map // mount by the path of its record
	writing sync.Mutex
}

// Open loads the records in dir, which need not exist.
func Open(dir string, log *slog.Logger) (*Set, error) {
	s := &Set{dir: dir, log: log}
	entries, err := os.ReadDir(dir)
	if err != nil && !os.IsNotExist(err) {
		return nil, err
	}
	for _, e := range entries {
		if file := filepath.Join(dir, e.Name()); filepath.Ext(file) == ".json" {
			var r record
			if err := durable.ReadJSON(file, recordVersion, &r); err != nil {
				return nil, err
			}
			s.known.Store(file, r.mount)
		}
	}
	return s, nil
}

// AllMounted reports whether every recorded volume is mounted.
func (s *Set) AllMounted() bool {
	for _, value := range s.known.Range {
		if was := value.(mount); mounts().lacks(was, was.Point) {
			return false
		}
	}
	return true
}

// Check returns an error if path lies on a recorded volume that is not mounted. While all are mounted, it accesses no disk.
func (s *Set) Check(path string) error {
	if s == nil {
		return nil
	}
	for file, value := range s.known.Range {
		was := value.(mount)
		if !mounts().lacks(was, was.Point) {
			continue
		}
		if _, err := os.Stat(file.(string)); os.IsNotExist(err) {
			s.known.CompareAndDelete(file, was)
		} else if real := symlink.Resolve(path); was.covers(real) && mounts().lacks(was, real) {
			return fmt.Errorf("%s is not mounted as it was before; mount it (and restart a container that uses it), "+
				"or to move off that volume, put its files in place and then remove %s", was.Point, file)
		}
	}
	return nil
}

// Record remembers the volumes that hold a directory or a file's directory, and the links in its path. Without the volume
// of a link, the path leads elsewhere.
func (s *Set) Record(path string) {
	if s == nil {
		return
	}
	dir := path
	if info, err := os.Stat(path); err == nil && !info.IsDir() {
		dir = filepath.Dir(symlink.Target(path))
	}
	s.recordDir(dir)
	for ; path != filepath.Dir(path); path = filepath.Dir(path) {
		if _, err := os.Readlink(path); err == nil {
			s.recordDir(filepath.Dir(path))
		}
	}
}

// recordDir remembers the volume that holds path, unless that is the root file system or holds the records too. It only
// logs a failure, so that databases open on a full disk.
func (s *Set) recordDir(path string) {
	real := symlink.Resolve(path) // may trigger an automount, so it precedes the table
	t := mounts()
	now := t.volumeOf(real)
	file := filepath.Join(s.dir, fmt.Sprintf("%08x.json", crc32.ChecksumIEEE([]byte(now.Point))))
	s.writing.Lock()
	defer s.writing.Unlock()
	if was, _ := s.known.Load(file); was == now || len(now.Point) <= len("/") || s.Check(path) != nil ||
		now == t.volumeOf(symlink.Resolve(s.dir)) {
		return
	}
	err := durable.MkdirAll(s.dir)
	if err == nil {
		err = durable.WriteJSON(file, record{recordVersion, now}, 0o600)
	}
	if err != nil {
		s.log.Warn("cannot record a volume, so lsnode will not wait for it if it is late", "volume", now.Point, "error", err)
		return
	}
	s.known.Store(file, now)
}
