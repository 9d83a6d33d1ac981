package guard

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// cgroup is a separate cgroup for the node's guard process. It lets the guard keep running if the node's cgroup
// is killed, frozen or throttled. Creating a cgroup usually requires root.
type cgroup struct {
	dir string // empty if the cgroup could not be created
	err error  // why the cgroup could not be created, or nil
}

// cgroupPrefix starts the name of each cgroup that a node creates for its guard process.
const cgroupPrefix = "lsnode-guard-"

// newCgroup creates a cgroup for the node's guard process. It is a sibling of the node's own cgroup, or a child
// if the node is in the root cgroup. newCgroup also removes unused guard cgroups, which remain when a node is
// killed.
func newCgroup() *cgroup {
	own, root, err := ownCgroup()
	if err != nil {
		return &cgroup{err: err}
	}
	parent := own
	if own != root {
		parent = filepath.Dir(own)
	}
	if old, err := fs.Glob(os.DirFS(parent), cgroupPrefix+"*"); err == nil {
		for _, name := range old {
			_ = os.Remove(filepath.Join(parent, name)) // fails for cgroups that are in use
		}
	}
	dir := filepath.Join(parent, cgroupPrefix+strconv.Itoa(os.Getpid()))
	if err := os.Mkdir(dir, 0o755); err != nil && !errors.Is(err, os.ErrExist) {
		return &cgroup{err: err}
	}
	return &cgroup{dir: dir}
}

// ownCgroup returns the directories of this process's cgroup v2 and of the hierarchy's root.
func ownCgroup() (own, root string, err error) {
	text, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		return "", "", err
	}
	for _, line := range splitLines(text) {
		fields, after, ok := strings.Cut(line, " - ")
		if mount := strings.Fields(fields); ok && strings.HasPrefix(after, "cgroup2 ") && len(mount) > 4 {
			root = mount[4]
			break
		}
	}
	if root == "" {
		return "", "", errors.New("no cgroup v2 file system is mounted")
	}
	if text, err = os.ReadFile("/proc/self/cgroup"); err != nil {
		return "", "", err
	}
	for _, line := range splitLines(text) {
		if path, ok := strings.CutPrefix(line, "0::"); ok {
			return filepath.Join(root, path), root, nil
		}
	}
	return "", "", errors.New("this process is not in a v2 cgroup")
}

// add moves a process into the cgroup.
func (g *cgroup) add(pid int) error {
	if g.dir == "" {
		return g.err
	}
	if err := os.WriteFile(filepath.Join(g.dir, "cgroup.procs"), []byte(strconv.Itoa(pid)), 0); err != nil {
		return fmt.Errorf("move guard into cgroup: %w", err)
	}
	return nil
}

// remove deletes the cgroup if it is empty.
func (g *cgroup) remove() {
	if g.dir != "" {
		// Removal fails if the guard process is still running in the cgroup. The next node to start then cleans
		// up.
		_ = os.Remove(g.dir)
	}
}

// splitLines splits the content of a /proc file into lines.
func splitLines(text []byte) []string { return strings.Split(string(text), "\n") }
