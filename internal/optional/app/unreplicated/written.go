package unreplicated

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"
)

const (
	// maxEntries limits the directory entries that a search examines.
	maxEntries = 50_000
	// maxEntriesPerDir keeps a directory of uploads or sessions from using up maxEntries.
	maxEntriesPerDir = 5_000
)

// dependencyDirs names the directories that are large, and hold no data of the application.
var dependencyDirs = []string{".git", "node_modules", "site-packages", "vendor"}

// directory is a directory that remains to be read.
type directory struct {
	path      string
	recursive bool
}

// findWritten examines the files that have changed since the application started, in at most limit directory entries. That
// finds a file that a migration has created, even if no connection lasts longer than a request.
//
// The search is breadth-first, because databases are rarely deep in a release. It follows links, because deploy tools link
// shared directories into each release.
func (s *search) findWritten(ctx context.Context, limit int) {
	if len(s.Programs) == 0 {
		return
	}
	since := slices.MinFunc(s.Programs, func(a, b Program) int { return a.Started.Compare(b.Started) }).Started
	visited := identifyFiles([]string{"/", s.DataDir, s.DBDir}).ids // a service's default working directory is "/"
	for queue := s.roots(); len(queue) > 0 && limit > 0 && ctx.Err() == nil; queue = queue[1:] {
		dir := queue[0]
		id, exists := identify(dir.path)
		if !exists || visited[id] {
			continue
		}
		visited[id] = dir.recursive
		names := readNames(dir.path, min(limit, maxEntriesPerDir))
		limit -= len(names)
		for _, name := range names {
			path := filepath.Join(dir.path, name)
			if isDir := s.examineEntry(ctx, path, since); isDir && dir.recursive && !slices.Contains(dependencyDirs, name) {
				queue = append(queue, directory{path, true})
			}
		}
	}
}

// roots returns the directories in which a search starts. The subdirectories beside a database may belong to other programs.
func (s *search) roots() (roots []directory) {
	if s.Dir != "" {
		roots = append(roots, directory{s.Dir, true})
	}
	for _, p := range s.Programs { // the command may have changed its directory
		if dir, err := os.Readlink(fmt.Sprintf("/proc/%d/cwd", p.PID)); err == nil {
			roots = append(roots, directory{dir, true})
		}
	}
	for _, path := range s.Databases {
		if dir := (directory{path: filepath.Dir(path)}); !isInside(path, s.DBDir) && !slices.Contains(roots, dir) {
			roots = append(roots, dir)
		}
	}
	return roots
}

// examineEntry examines the file at path if it has changed since the given time. It reports whether path is a directory.
func (s *search) examineEntry(ctx context.Context, path string, since time.Time) (isDir bool) {
	info, err := os.Stat(path)
	if err != nil {
		return false
	}
	if hasWholePages(info) && info.ModTime().After(since) {
		absolute, _ := filepath.Abs(path) // without a working directory, Stat would have failed
		if target, err := filepath.EvalSymlinks(absolute); err == nil {
			s.examine(ctx, file{target, target})
		}
	}
	return info.IsDir()
}

// readNames returns up to limit names of a directory, or none if it cannot be read.
func readNames(dir string, limit int) []string {
	f, err := os.OpenFile(dir, os.O_RDONLY|syscall.O_DIRECTORY, 0)
	if err != nil {
		return nil
	}
	defer f.Close()
	names, _ := f.Readdirnames(limit)
	return names
}
