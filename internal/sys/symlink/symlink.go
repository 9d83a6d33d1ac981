// Package symlink resolves symbolic links whose targets need not exist.
package symlink

import (
	"os"
	"path/filepath"
)

// maxDepth limits the recursion through links and directories, because links may form a cycle.
const maxDepth = 64

// Target returns the file that the link at path leads to, or path itself if it is not a link.
func Target(path string) string {
	if _, err := os.Readlink(path); err != nil {
		return path
	}
	return Resolve(path)
}

// Resolve resolves all links in path, including those to its directories.
func Resolve(path string) string { return resolve(path, maxDepth) }

func resolve(path string, left int) string {
	if real, err := filepath.EvalSymlinks(path); err == nil {
		return real
	}
	dir := filepath.Dir(path)
	if left == 0 || dir == path {
		return path
	}
	path = filepath.Join(resolve(dir, left-1), filepath.Base(path))
	to, err := os.Readlink(path)
	if err != nil {
		return path
	}
	if !filepath.IsAbs(to) {
		to = filepath.Join(filepath.Dir(path), to)
	}
	return resolve(to, left-1)
}
