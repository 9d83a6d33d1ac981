//go:build linux

package systemd

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/lsnode/lsnode/internal/sys/atomicfile"
)

// File describes the desired state of a file on the host.
type File struct {
	Path  string
	Text  string
	Mode  os.FileMode
	Owner User // the zero value means root
	// NoRestart means that changing this file does not require restarting the node. An example is the token for
	// joining the cluster.
	NoRestart bool
	Absent    bool // the file must not exist

	exactAccess bool // another mode or group on disk counts as a difference
}

// Permissions of a file.
const (
	ownerReads  = 0o400
	groupReads  = 0o040
	othersRead  = 0o004
	othersWrite = 0o002
)

// Installed returns a File without text that has the owner, group and mode of the file at path. If there is no such
// file, the result belongs to root and has the fallback mode.
func Installed(path string, fallback os.FileMode) File {
	f := File{Path: path, Mode: fallback, exactAccess: true}
	if info, err := os.Stat(path); err == nil {
		st := info.Sys().(*syscall.Stat_t)
		f.Mode = info.Mode().Perm()
		f.Owner = User{uid: st.Uid, gid: st.Gid}
	}
	return f
}

// WithText returns f with another text.
func (f File) WithText(text string) File {
	f.Text = text
	return f
}

// ReadableBy returns f as a file of root that u can read. If f's mode and group do not allow that, the file gets u's
// group, which may only read it. Other users never keep write access, because a setting can run a command as u.
func (f File) ReadableBy(u User) File {
	f.Owner = User{gid: f.Owner.gid}
	f.Mode &^= othersWrite
	needed := os.FileMode(othersRead)
	if slices.Contains(u.groups, f.Owner.gid) {
		needed = groupReads
	}
	if u.uid == 0 {
		f.Mode |= ownerReads
	} else if f.Mode&needed == 0 {
		f.Owner.gid = u.gid
		f.Mode = f.Mode&^0o070 | groupReads
	}
	return f
}

// OpensToGroup reports whether f is readable by a group that could not read the old file.
func (f File) OpensToGroup(old File) bool {
	groupCouldRead := f.Owner.gid == old.Owner.gid && old.Mode&groupReads != 0
	return f.Mode&groupReads != 0 && old.Mode&othersRead == 0 && !groupCouldRead
}

// ownerIDs returns the user and group that the file should have. An unprivileged process, which can manage only a
// directory tree of its own, stands in for root.
func (f File) ownerIDs() (uid, gid uint32) {
	if f.Owner.uid == 0 && os.Geteuid() != 0 {
		return uint32(os.Geteuid()), uint32(os.Getegid())
	}
	return f.Owner.uid, f.Owner.gid
}

// Differs reports whether the file on disk is unreadable or differs in content or owner. It ignores leading
// and trailing white space. For a File from [Installed], it also compares the mode and the group.
func (f File) Differs() bool {
	text, err := os.ReadFile(f.Path)
	if f.Absent {
		return !errors.Is(err, os.ErrNotExist)
	}
	if err != nil || strings.TrimSpace(string(text)) != strings.TrimSpace(f.Text) {
		return true
	}
	uid, gid := f.ownerIDs()
	onDisk := Installed(f.Path, 0)
	if onDisk.Owner.uid != uid {
		return true
	}
	sameAccess := onDisk.Mode == f.Mode && onDisk.Owner.gid == gid
	return f.exactAccess && !sameAccess
}

// Write replaces the file atomically, or removes it if it must be absent.
func (f File) Write() (err error) {
	if f.Absent {
		return os.Remove(f.Path)
	}
	if err := os.MkdirAll(filepath.Dir(f.Path), 0o755); err != nil {
		return fmt.Errorf("write %s: %w", f.Path, err)
	}
	uid, gid := f.ownerIDs()
	err = atomicfile.Write(f.Path, f.Mode, func(next *os.File) error {
		_, err := next.WriteString(f.Text)
		return errors.Join(err, next.Chown(int(uid), int(gid)), next.Sync())
	})
	if err != nil {
		return fmt.Errorf("write %s: %w", f.Path, err)
	}
	return nil
}
