//go:build linux

package systemd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/internal/sys/shellword"
)

// Unit is the service's name.
const Unit = "lsnode.service"

// User is the account that the service runs as.
type User struct {
	Name, Group string
	uid, gid    uint32
	groups      []uint32
	confined    bool // the user is root, but the unit subjects it to file permissions
}

// FindUser looks up a user with id(1), which also finds users that are not in /etc/passwd.
func FindUser(name string) (u User, err error) {
	runID := func(flag string) (output string) {
		if err != nil {
			return ""
		}
		var out []byte
		if out, err = exec.Command("id", flag, "--", name).Output(); err != nil {
			err = fmt.Errorf("user %s does not exist on this host; create it (useradd --system %s) or pass another --user",
				name, shellword.Quote(name))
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
	uid, gid, groups, group := runID("-u"), runID("-g"), runID("-G"), runID("-gn")
	if err != nil {
		return u, err
	}
	u = User{Name: name, Group: group, uid: number(uid), gid: number(gid), confined: uid == "0" && !unitOverridesPermissions()}
	for _, one := range strings.Fields(groups) {
		u.groups = append(u.groups, number(one))
	}
	return u, err
}

// UID returns the user's ID.
func (u User) UID() int { return int(u.uid) }

// IsRoot reports whether the user's ID is 0.
func (u User) IsRoot() bool { return u.uid == 0 }

// withGroup returns u with another primary group. It uses getent(1), which also finds groups that are not in /etc/group.
func (u User) withGroup(name string) (User, error) {
	entry, err := exec.Command("getent", "group", "--", name).Output()
	fields := strings.Split(string(entry), ":")
	if err != nil || len(fields) < 3 {
		return u, fmt.Errorf("cannot find group %s on this host", name)
	}
	gid, err := strconv.ParseUint(fields[2], 10, 32)
	if err != nil {
		return u, fmt.Errorf("read the ID of group %s: %w", name, err)
	}
	supplementary := slices.DeleteFunc(slices.Clone(u.groups), func(id uint32) bool { return id == u.gid })
	u.Group, u.gid = fields[0], uint32(gid)
	u.groups = append(supplementary, u.gid)
	return u, nil
}

// CanAccess reports whether test(1) succeeds for path when run as the user. The flag selects the check,
// such as "-w".
func (u User) CanAccess(flag, path string) bool {
	_, err := u.Output(u.Command(context.Background(), "test", flag, path))
	return err == nil
}

// Output runs a command from [User.Command] with the file access that the service has, and returns its output.
func (u User) Output(cmd *exec.Cmd) (out []byte, err error) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		if u.confined {
			// These settings belong to the thread, whose children then start without capabilities. The thread stays locked,
			// so that no other goroutine uses it. They fail only where systemd cannot drop capabilities either.
			const secbitNoRoot = 1
			runtime.LockOSThread()
			_ = unix.Prctl(unix.PR_SET_SECUREBITS, secbitNoRoot, 0, 0, 0)
			_ = unix.Prctl(unix.PR_CAP_AMBIENT, unix.PR_CAP_AMBIENT_CLEAR_ALL, 0, 0, 0)
		}
		out, err = cmd.Output()
	}()
	<-done
	return out, err
}

// Command returns a command that runs as the user, in the root directory.
func (u User) Command(ctx context.Context, name string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir = "/"
	if u.uid != uint32(os.Getuid()) {
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: u.uid, Gid: u.gid, Groups: u.groups}}
	}
	return cmd
}

// Home returns the user's home directory, or "/" if it is unknown.
func (u User) Home() string {
	out, _ := exec.Command("getent", "passwd", "--", u.Name).Output()
	if fields := strings.Split(string(out), ":"); len(fields) == 7 {
		return fields[5]
	}
	return "/"
}

// FutureUser returns a stand-in for a user that will be created later, for permission checks. It uses the IDs
// of the "nobody" user, which normally owns no files.
func FutureUser(name string) User {
	const nobody = 65534
	return User{Name: name, Group: name, uid: nobody, gid: nobody}
}

// CheckDir returns an error unless dir is missing or is a directory that the user can write to.
func (u User) CheckDir(dir string) error {
	st, err := os.Stat(dir)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return fmt.Errorf("check directory: %w", err)
	case !st.IsDir():
		return fmt.Errorf("%s is not a directory; specify another path", dir)
	case !u.CanAccess("-w", dir):
		return u.notWritableError(dir)
	}
	return nil
}

// EnsureDir creates dir, owned by the user, if it does not exist. An existing dir must pass [User.CheckDir].
func (u User) EnsureDir(dir string) error {
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		return u.CheckDir(dir)
	}
	if err := createParents(dir); err != nil {
		return fmt.Errorf("create directory %s: %w", dir, err)
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return fmt.Errorf("create directory %s: %w", dir, err)
	}
	if err := os.Chown(dir, int(u.uid), int(u.gid)); err != nil || u.CanAccess("-w", dir) {
		return err
	}
	return errors.Join(u.notWritableError(dir), os.Remove(dir))
}

// createParents creates the missing directories above path. They ignore the umask, so that any user can enter them.
func createParents(path string) error {
	parent := filepath.Dir(filepath.Clean(path))
	if _, err := os.Stat(parent); !errors.Is(err, fs.ErrNotExist) || parent == filepath.Clean(path) {
		return err
	}
	if err := errors.Join(createParents(parent), os.Mkdir(parent, 0o755)); err != nil {
		return err
	}
	return os.Chmod(parent, 0o755)
}

// CheckWritable returns an error if the file exists and the user cannot write to it.
func (u User) CheckWritable(path string) error {
	if _, err := os.Stat(path); err != nil || u.CanAccess("-w", path) {
		return nil // a missing file is not an error: it can be created later
	}
	return u.notWritableError(path)
}

// dynamicUserDirs lists the directories in which systemd hides the files of services with DynamicUser=yes.
var dynamicUserDirs = []string{"/var/lib/private", "/var/cache/private", "/var/log/private", "/run/private"}

// closedParent returns the highest directory above path that the user cannot enter, or "" if there is none.
func (u User) closedParent(path string) (closed string) {
	for dir := filepath.Dir(resolve(path)); dir != filepath.Dir(dir) && !u.CanAccess("-x", dir); dir = filepath.Dir(dir) {
		closed = dir
	}
	return closed
}

// notWritableError returns an error that names the obstacle, which is a directory above path or the owner of path, and
// suggests how to give the user write access.
func (u User) notWritableError(path string) error {
	switch closed := u.closedParent(path); {
	case slices.Contains(dynamicUserDirs, closed):
		return fmt.Errorf("user %s cannot reach %s: systemd keeps the files of a service with DynamicUser=yes in %s, which only root "+
			"can enter; give that service a permanent user, as \"A unit with DynamicUser\" in docs/nginx.md describes", u.Name, path, closed)
	case closed != "" && !u.confined:
		return fmt.Errorf("user %s cannot write to %s, because it cannot enter %s; pass the application's user as --user, "+
			"or give the user access to that directory", u.Name, path, closed)
	}
	owner := "its owner"
	if out, err := exec.Command("stat", "-c", "%U", "--", path).Output(); err == nil {
		owner = strings.TrimSpace(string(out))
	}
	if u.confined {
		return fmt.Errorf("the service cannot write to %s, which is owned by %s: its sandbox subjects even root to file permissions; "+
			"pass the application's user as --user, or for several applications a user that shares a group with each", path, owner)
	}
	return fmt.Errorf("user %s cannot write to %s, which is owned by %s; pass the application's user as --user, or run: chown %s %s",
		u.Name, path, owner, shellword.Quote(u.Name), shellword.Quote(path))
}

// Active reports whether the service is running or in transition, that is, neither inactive nor failed.
func Active() bool {
	state := property("ActiveState")
	return state != "" && state != "inactive" && state != "failed"
}

// Restarts returns how often systemd has restarted the service after a failure, or 0 if that is unknown.
func Restarts() int {
	n, _ := strconv.Atoi(property("NRestarts"))
	return n
}

// UnitDeniesJIT reports whether the service is installed with MemoryDenyWriteExecute.
func UnitDeniesJIT() bool { return property("MemoryDenyWriteExecute") == "yes" }

// UnitIsStrict reports whether the service's ProtectSystem is "strict", as of the last time that systemd read its files.
func UnitIsStrict() bool { return property("ProtectSystem") == "strict" }

// unitOverridesPermissions reports whether the administrator has let the service bypass file permissions. A unit that
// is not installed yet shows all capabilities. So does one with [PlainService], but only until its user becomes root.
func unitOverridesPermissions() bool {
	dropIns := ReadDropIns(DropInDir)
	_, custom := dropIns.Custom("CapabilityBoundingSet")
	if !custom && slices.Contains(dropIns, Directive{File: PlainFile, Key: "CapabilityBoundingSet", Value: "~"}) {
		return false
	}
	return property("LoadState") == "loaded" && strings.Contains(property("CapabilityBoundingSet"), "cap_dac_override")
}

// property returns a property of the service, or "" if it is unknown.
func property(name string) string {
	out, _ := exec.Command("systemctl", "show", "--property="+name, "--value", Unit).Output()
	return strings.TrimSpace(string(out))
}

// ProcessDeniesJIT reports whether this process is a service that is denied writable and executable memory, as
// its children then are.
func ProcessDeniesJIT() bool {
	if os.Getenv("INVOCATION_ID") == "" {
		return false
	}
	memory, err := syscall.Mmap(-1, 0, 1, syscall.PROT_WRITE|syscall.PROT_EXEC, syscall.MAP_PRIVATE|syscall.MAP_ANON)
	if err == nil {
		_ = syscall.Munmap(memory) // cannot fail for a mapping that was just created
	}
	return errors.Is(err, fs.ErrPermission)
}
