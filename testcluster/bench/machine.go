package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"time"

	"github.com/mattn/go-sqlite3"
	"golang.org/x/sys/unix"
)

// machine describes the host that ran the benchmark. Absolute results from different or busy machines are
// not comparable, though ratios may be.
type machine struct {
	At       time.Time         `json:"at"`
	Cores    int               `json:"cores"`
	CPU      string            `json:"cpu"`
	MemoryMB int64             `json:"memory_mb"`
	Kernel   string            `json:"kernel"`
	Load     string            `json:"load"` // load averages at the start
	Dir      string            `json:"dir"`
	FS       string            `json:"file_system"`
	Versions map[string]string `json:"versions"`
}

// String returns a one-line summary.
func (m machine) String() string {
	text := fmt.Sprintf("%s: %d cores (%s), %d MB, Linux %s, %s on %s, load at the start %s; lsnode %s, SQLite %s, %s",
		m.At.Format(time.RFC3339), m.Cores, m.CPU, m.MemoryMB, m.Kernel, m.Dir, m.FS, m.Load,
		m.Versions["lsnode"], m.Versions["sqlite"], m.Versions["go"])
	for _, peer := range []string{"litestream", "rqlite", "postgresql"} {
		if version, ok := m.Versions[peer]; ok {
			text += ", " + peer + " " + version
		}
	}
	return text
}

// describeMachine collects information about this machine. Fields that cannot be determined are left empty.
func describeMachine(ctx context.Context, dir, binary string) machine {
	version, _, _ := sqlite3.Version()
	m := machine{
		At: time.Now().UTC().Truncate(time.Second), Cores: runtime.NumCPU(), Dir: dir, FS: fileSystem(dir),
		CPU:      field("/proc/cpuinfo", "model name"),
		Kernel:   strings.TrimSpace(read("/proc/sys/kernel/osrelease")),
		Load:     strings.Join(firstFields(read("/proc/loadavg"), 3), " "),
		Versions: map[string]string{"sqlite": version, "go": runtime.Version()},
	}
	fmt.Sscanf(field("/proc/meminfo", "MemTotal"), "%d", &m.MemoryMB)
	m.MemoryMB /= 1024
	if out, err := exec.CommandContext(ctx, binary, "version").Output(); err == nil {
		m.Versions["lsnode"] = strings.Join(strings.Fields(string(out)), " ")
	}
	return m
}

func read(path string) string {
	text, err := os.ReadFile(path)
	if err != nil {
		return ""
	}
	return string(text)
}

// field returns the value of the first "name: value" line in the file at path, or "" if there is none.
func field(path, name string) string {
	for line := range strings.Lines(read(path)) {
		key, value, ok := strings.Cut(line, ":")
		if ok && strings.TrimSpace(key) == name {
			return strings.TrimSpace(value)
		}
	}
	return ""
}

func firstFields(text string, n int) []string {
	fields := strings.Fields(text)
	return fields[:min(n, len(fields))]
}

// fileSystem returns the type of the file system that contains dir.
func fileSystem(dir string) string {
	var s unix.Statfs_t
	if err := unix.Statfs(dir, &s); err != nil {
		return ""
	}
	switch uint32(s.Type) {
	case unix.EXT4_SUPER_MAGIC:
		return "ext4"
	case unix.XFS_SUPER_MAGIC:
		return "xfs"
	case unix.BTRFS_SUPER_MAGIC:
		return "btrfs"
	case unix.TMPFS_MAGIC:
		return "tmpfs"
	case unix.OVERLAYFS_SUPER_MAGIC:
		return "overlay"
	}
	return fmt.Sprintf("%#x", s.Type)
}
