//go:build linux

package systemd

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
)

// Unit is the service's name.
const Unit = "lsnode.service"

// User is whom the service runs as.
type User struct {
	Name, Group string
	uid, gid    uint32
	groups      []uint32
}

// FindUser asks the host for a user, also one that is in none of its files.
func FindUser(name string) (u User, err error) {
	ask := func(what string) (answer string) {
		if err != nil {
			return ""
		}
		var out []byte
		if out, err = exec.Command("id", what, "--", name).Output(); err != nil {
			err = fmt.Errorf("find user %s: this host has none: make the application's user first, or name another with --user",
				name)
		}
		return strings.TrimSpace(string(out))
	}
	number := func(text string) uint32 {
		n, e := strconv.ParseUint(text, 10, 32)
		if e != nil {
			err = errors.Join(err, e)
		}
		return uint32(n)
	}
	uid, gid, groups, group := ask("-u"), ask("-g"), ask("-G"), ask("-gn")
	if err != nil {
		return u, err
	}
	u = User{Name: name, Group: group, uid: number(uid), gid: number(gid)}
	for _, one := range strings.Fields(groups) {
		u.groups = append(u.groups, number(one))
	}
	return u, err
}

// May tells whether the user may do with a file what the shell's test says, -w for one.
func (u User) May(what, path string) bool {
	cmd := exec.Command("test", what, path)
	cmd.Dir = "/"
	if u.uid != uint32(os.Getuid()) {
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: u.uid, Gid: u.gid, Groups: u.groups}}
	}
	return cmd.Run() == nil
}

// Folder makes a folder of the user's, unless there is one that the user can write to.
func (u User) Folder(dir string) error {
	st, err := os.Stat(dir)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return fmt.Errorf("make folder %s: %w", dir, err)
		}
		return os.Chown(dir, int(u.uid), int(u.gid))
	case err != nil:
		return fmt.Errorf("look for folder %s: %w", dir, err)
	case !st.IsDir():
		return fmt.Errorf("%s is no folder: name another path", dir)
	case !u.May("-w", dir):
		return u.kept(dir)
	}
	return nil
}

// File says why the user can't write to a file, if it is there.
func (u User) File(path string) error {
	if _, err := os.Stat(path); err != nil || u.May("-w", path) {
		return nil // what is not there yet is made in its folder
	}
	return u.kept(path)
}

// kept says that the user can't write to something, and who can.
func (u User) kept(path string) error {
	owner := "its owner"
	if out, err := exec.Command("stat", "-c", "%U", "--", path).Output(); err == nil {
		owner = strings.TrimSpace(string(out))
	}
	return fmt.Errorf("%s can't write to %s, which belongs to %s: lsnode has to run as the user of the application: --user %s, or give it to %s with chown",
		u.Name, path, owner, owner, u.Name)
}

// File is one of the host's files as it is to be.
type File struct {
	Path  string
	Text  string
	Mode  os.FileMode
	Owner User // the zero value: root
	// Later says that the node may run on while the file changes: it is read at a first start.
	Later bool
}

// differs tells whether a file has to be written.
func (f File) differs() bool {
	text, err := os.ReadFile(f.Path)
	if err != nil || strings.TrimSpace(string(text)) != strings.TrimSpace(f.Text) {
		return true
	}
	st, err := os.Stat(f.Path)
	return err != nil || st.Sys().(*syscall.Stat_t).Uid != f.Owner.uid
}

// Write replaces the file: whoever reads it meanwhile gets the old one or the new one.
func (f File) Write() (err error) {
	if err := os.MkdirAll(filepath.Dir(f.Path), 0o755); err != nil {
		return fmt.Errorf("write %s: %w", f.Path, err)
	}
	next, err := os.CreateTemp(filepath.Dir(f.Path), "."+filepath.Base(f.Path)+"-")
	if err != nil {
		return fmt.Errorf("write %s: %w", f.Path, err)
	}
	defer os.Remove(next.Name()) // it is not there any more if all went well
	_, err = next.WriteString(f.Text)
	err = errors.Join(err, next.Chmod(f.Mode), next.Chown(int(f.Owner.uid), int(f.Owner.gid)), next.Sync(), next.Close())
	if err == nil {
		err = os.Rename(next.Name(), f.Path)
	}
	if err != nil {
		return fmt.Errorf("write %s: %w", f.Path, err)
	}
	return nil
}

// Apply makes the files what they are to be, and has the node run with them, now and after a reboot.
// It returns those for which the node was stopped.
func Apply(files []File) (changed []string, err error) {
	var write []File
	for _, f := range files {
		if !f.differs() {
			continue
		}
		if write = append(write, f); !f.Later {
			changed = append(changed, f.Path)
		}
	}
	if len(changed) > 0 && Active() {
		if err := systemctl("stop", Unit); err != nil {
			return nil, err
		}
	}
	for _, f := range write {
		if err := f.Write(); err != nil {
			return nil, err
		}
	}
	if err := systemctl("daemon-reload"); err != nil {
		return nil, err
	}
	return changed, systemctl("enable", "--now", Unit)
}

// Active tells whether the service runs, or is about to.
func Active() bool {
	out, _ := exec.Command("systemctl", "show", "--property=ActiveState", "--value", Unit).Output()
	state := strings.TrimSpace(string(out))
	return state != "" && state != "inactive" && state != "failed"
}

func systemctl(args ...string) error {
	if out, err := exec.Command("systemctl", args...).CombinedOutput(); err != nil {
		return fmt.Errorf("systemctl %s: %w: %s", strings.Join(args, " "), err, bytes.TrimSpace(out))
	}
	return nil
}
