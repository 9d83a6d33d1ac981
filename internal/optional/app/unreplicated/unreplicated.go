// Package unreplicated finds the SQLite files that an application uses beside its replicated databases, as when a release has
// the wrong database path. The search is a heuristic: it can miss a file, and it can find one that another program has written.
//
// Closing a file releases all of a process's POSIX locks on it. A node, or a program that embeds one, must therefore never
// open a file that may be a database. This package opens only directories, and lets a child process read the files' headers.
package unreplicated

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

const (
	// timeout limits a search, even if a file system hangs.
	timeout = 5 * time.Second
	// maxListed is the number of files that a warning names.
	maxListed = 10
)

// Application describes an application on this host.
type Application struct {
	// Programs lists the running commands. Processes that can write to one of the Databases belong to the application too.
	Programs  []Program
	Databases []string // the paths of the replicated databases
	Dir       string   // --exec-dir, or ""
	DBDir     string   // --db-dir, or ""; the node reports the files that it skips there
	DataDir   string   // lsnode's own files
}

// Program is a command that a node runs.
type Program struct {
	PID     int // also the ID of its process group
	Started time.Time
}

// Find returns the sorted paths of the other SQLite files that the application has open for writing, or that have changed in
// its directories since it started. If ctx is done or the search takes too long, Find returns the files found until then.
func (a Application) Find(ctx context.Context) []string {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	s := &search{Application: a}
	go func() { // a hanging mount can block this goroutine indefinitely
		defer cancel()
		s.replicated = identifyFiles(a.Databases)
		var parts sync.WaitGroup
		parts.Go(func() { s.findOpen(ctx) })
		parts.Go(func() { s.findWritten(ctx, maxEntries) })
		parts.Wait()
	}()
	<-ctx.Done()
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Compact(slices.Sorted(slices.Values(s.found)))
}

// Warning describes the result of [Application.Find], with advice. It returns "" if there are no paths.
func Warning(paths []string) string {
	if len(paths) == 0 {
		return ""
	}
	files := "file " + paths[0]
	if len(paths) > 1 {
		files = "files " + strings.Join(paths[:min(len(paths), maxListed)], ", ")
	}
	if len(paths) > maxListed {
		files += fmt.Sprintf(" and %d more", len(paths)-maxListed)
	}
	return "the application seems to use the SQLite " + files + ", which this cluster neither replicates nor backs up; " +
		"if the application's database path is wrong, correct it and deploy again; " +
		"otherwise, unless a file is a cache, a backup or another program's, " +
		"add it on every host with --db NAME=PATH, or a whole directory with --db-dir"
}

// search holds the state of one call of [Application.Find].
type search struct {
	Application
	replicated fileSet

	mu    sync.Mutex
	found []string // guarded by mu
}

// examine records the file if it is an unreplicated SQLite database.
func (s *search) examine(ctx context.Context, f file) {
	discarded := strings.HasSuffix(f.path, " (deleted)") || strings.Contains(filepath.Base(f.path), ".replaced-")
	if discarded || isInside(f.path, s.DataDir) || s.replicated.has(f) || !f.isSQLite(ctx) {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.found = append(s.found, f.path)
}

func isInside(path, dir string) bool {
	relative, err := filepath.Rel(dir, path)
	return dir != "" && err == nil && filepath.IsLocal(relative)
}

// file is a file that may be a database.
type file struct {
	link string // leads to the file from this process; a descriptor in /proc, or path
	path string // as the application sees it
}

// isSQLite reports whether the file is a SQLite database. It reads no device or pipe, which could have side effects.
func (f file) isSQLite(ctx context.Context) bool {
	const magic = "SQLite format 3\x00"
	if info, err := os.Stat(f.link); err != nil || !hasWholePages(info) {
		return false
	}
	// An unreadable file has no output. The exit status can get lost if a node reaps orphans as process 1.
	header, _ := exec.CommandContext(ctx, "head", "-c", strconv.Itoa(len(magic)), f.link).Output()
	return string(header) == magic
}

// hasWholePages reports whether a file has a size that a database can have.
func hasWholePages(info os.FileInfo) bool {
	const smallestPage = 512
	return info.Mode().IsRegular() && info.Size() > 0 && info.Size()%smallestPage == 0
}

// fileSet identifies files by device and inode, because links and containers give one file several paths.
type fileSet struct {
	ids   map[fileID]bool
	names map[string]bool // without directories
}

type fileID struct{ device, inode uint64 }

func identify(path string) (fileID, bool) {
	var st syscall.Stat_t
	err := syscall.Stat(path, &st)
	return fileID{uint64(st.Dev), st.Ino}, err == nil
}

func identifyFiles(paths []string) fileSet {
	set := fileSet{ids: map[fileID]bool{}, names: map[string]bool{}}
	for _, path := range paths {
		target, _ := filepath.EvalSymlinks(path)
		if id, ok := identify(target); ok {
			set.ids[id] = true
			set.names[filepath.Base(target)] = true
		}
	}
	return set
}

func (set fileSet) has(f file) bool {
	id, ok := identify(f.link)
	return ok && set.ids[id]
}

// hasByName is like has, but first compares the name, so that an unrelated process's file on a dead mount cannot block it.
func (set fileSet) hasByName(f file) bool { return set.names[filepath.Base(f.path)] && set.has(f) }
