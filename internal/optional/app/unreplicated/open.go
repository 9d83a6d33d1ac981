package unreplicated

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/internal/sys/proctree"
)

// findOpen examines the files that the application's processes have open for writing.
func (s *search) findOpen(ctx context.Context) {
	processes, programs := proctree.List(), proctree.Table{}
	for _, p := range s.Programs {
		maps.Copy(programs, processes.Members(p.PID, nil))
	}
	seen := map[string]bool{} // a server's workers have the same files open
	for pid := range processes {
		if ctx.Err() != nil {
			return
		}
		if isLsnode(pid) {
			continue
		}
		files := writableFiles(pid)
		if !programs[pid].Runs() && !slices.ContainsFunc(files, s.replicated.hasByName) {
			continue
		}
		for _, f := range files {
			if !seen[f.path] {
				seen[f.path] = true
				s.examine(ctx, f)
			}
		}
	}
}

// isLsnode reports whether a process runs this binary, or the one that an upgrade has replaced.
func isLsnode(pid int) bool {
	own, _ := os.Executable()
	other, _ := os.Readlink(fmt.Sprintf("/proc/%d/exe", pid))
	return strings.TrimSuffix(other, " (deleted)") == own
}

// writableFiles returns the files that a process has open for reading and writing. It returns none for a process that has exited.
func writableFiles(pid int) (files []file) {
	links, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid))
	for _, link := range links {
		const readWrite = 0o600 // the link's mode shows the descriptor's access
		path, _ := os.Readlink(link)
		if info, err := os.Lstat(link); err == nil && filepath.IsAbs(path) && info.Mode()&readWrite == readWrite {
			files = append(files, file{link, path})
		}
	}
	return files
}
