package volume

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
)

// A mount shows the directory Root of a file system at the path Point.
type mount struct {
	Point  string `json:"point"`
	Root   string `json:"root"`
	Device string `json:"device"` // may change at a reboot

	id, parent string
}

// covers reports whether path is the mount point or lies beneath it.
func (m mount) covers(path string) bool {
	return strings.HasPrefix(path+"/", strings.TrimSuffix(m.Point, "/")+"/")
}

// shows reports whether m alone already has the content of another mount at that mount's point.
func (m mount) shows(other mount) bool {
	return m.Device == other.Device && filepath.Join(m.Root, strings.TrimPrefix(other.Point, m.Point)) == other.Root
}

// table holds mounts, shortest mount point first.
type table []mount

const mountinfo = "/proc/self/mountinfo"

var unescape = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`)

// parse reads the content of mountinfo. The outermost mounts get an empty parent.
func parse(text string) (t table) {
	listed := map[string]bool{}
	for line := range strings.Lines(text) {
		if f := strings.Split(line, " "); len(f) > 4 {
			t = append(t, mount{id: f[0], parent: f[1], Device: f[2], Root: unescape.Replace(f[3]), Point: unescape.Replace(f[4])})
			listed[f[0]] = true
		}
	}
	for i, m := range t {
		if !listed[m.parent] || m.parent == m.id {
			t[i].parent = ""
		}
	}
	slices.SortStableFunc(t, func(a, b mount) int { return len(a.Point) - len(b.Point) })
	return t
}

// volumeOf returns the mount that supplies a path without links. It descends as the kernel does, because a mount can hide
// others. It skips a directory that is mounted on itself, as in systemd's sandbox.
func (t table) volumeOf(path string) (volume mount) {
	for at := ""; ; {
		i := slices.IndexFunc(t, func(m mount) bool { return m.parent == at && m.covers(path) })
		if i < 0 {
			return volume
		}
		at = t[i].id
		if !volume.shows(t[i]) {
			volume = mount{Point: t[i].Point, Root: t[i].Root, Device: t[i].Device}
		}
	}
}

// lacks reports whether a volume that held path is no longer mounted. Another volume in its place counts as mounted.
func (t table) lacks(was mount, path string) bool {
	now := t.volumeOf(path)
	if now.Point != was.Point {
		return len(t) > 0 && len(now.Point) < len(was.Point) && !now.shows(was)
	}
	// A container gets its bind mount even without the host's volume. What was /app on that volume is then
	// /mnt/volume/app on the host's root file system.
	return now.Root != was.Root && (was.Root == "/" || strings.HasSuffix(now.Root, was.Root))
}

// cache holds the process's mount table, which thousands of databases consult.
var cache struct {
	sync.Mutex
	changes []unix.PollFd // reports each change of the table once
	table   table
	valid   bool
}

// mounts returns the current mount table, which is empty without /proc. It normally costs one system call.
func mounts() table {
	cache.Lock()
	defer cache.Unlock()
	if cache.changes == nil {
		// With os.Open, the runtime's poller would consume the events.
		fd, err := unix.Open(mountinfo, unix.O_RDONLY|unix.O_CLOEXEC, 0)
		if err != nil {
			return nil
		}
		cache.changes = []unix.PollFd{{Fd: int32(fd), Events: unix.POLLPRI}}
	}
	if n, err := unix.Poll(cache.changes, 0); n != 0 || err != nil || !cache.valid {
		text, err := os.ReadFile(mountinfo)
		cache.valid = err == nil
		if cache.valid {
			cache.table = parse(string(text))
		}
	}
	return cache.table
}
