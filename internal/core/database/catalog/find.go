package catalog

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/internal/core/dbname"
	"github.com/lsnode/lsnode/node/config"
)

// unreadableFolder starts the reason for which a subdirectory that cannot be read is rejected.
const unreadableFolder = "scan for databases: "

// foundFile is a file in the watched directory that may be a database.
type foundFile struct {
	name    string // database name
	path    string
	relPath string // path relative to the watched directory
	link    bool
	escaped bool // the name contains escapes; see package dbname
}

// findDatabases lists the possible databases in dir and, if nested is true, in its subdirectories. It also
// returns a map from each rejected file or directory to the reason.
func findDatabases(dir string, nested bool, in scanScope) (files []foundFile, refused map[string]string, err error) {
	refused = map[string]string{}
	var scan func(folder []string) error
	scan = func(folder []string) error {
		here := filepath.Join(append([]string{dir}, folder...)...)
		entries, err := in.list(folder, here)
		if err != nil {
			return err
		}
		for _, e := range entries {
			inside := append(slices.Clone(folder), e.Name())
			if name, ok := databaseFile(e); ok {
				f := foundFile{path: filepath.Join(here, e.Name()), relPath: path.Join(inside...), link: e.Type() == fs.ModeSymlink}
				var err error
				if f.name, f.escaped, err = dbname.Encode(append(slices.Clone(folder), name)); err != nil {
					refused[f.relPath] = fmt.Sprintf("cannot replicate %s: %v", f.path, err)
					continue
				}
				files = append(files, f)
				continue
			}
			if !nested || strings.HasPrefix(e.Name(), ".") || !e.IsDir() && !linkedFolder(here, e) {
				continue
			}
			if why := skipReason(e, len(inside)); why != "" {
				refused[path.Join(inside...)] = fmt.Sprintf("scan for databases in %s: %s", filepath.Join(here, e.Name()), why)
				continue
			}
			// Continue with the other directories. The root of a volume has a lost+found that only root can read.
			err := scan(inside)
			if err != nil && !errors.Is(err, fs.ErrNotExist) && !(e.Name() == "lost+found" && errors.Is(err, fs.ErrPermission)) {
				refused[path.Join(inside...)] = unreadableFolder + err.Error()
			}
		}
		return nil
	}
	err = scan(in.folder)
	return files, refused, err
}

// linkedFolder reports whether an entry is a symbolic link to a directory.
func linkedFolder(dir string, e fs.DirEntry) bool {
	if e.Type() != fs.ModeSymlink {
		return false
	}
	st, err := os.Stat(filepath.Join(dir, e.Name()))
	return err == nil && st.IsDir()
}

// skipReason returns why a directory must not be scanned, or "" if it may be.
func skipReason(e fs.DirEntry, depth int) string {
	switch {
	case e.Type() == fs.ModeSymlink:
		return "it is a symbolic link, which is not followed; mount the directory there, or specify its files with --db NAME=PATH"
	case depth > config.MaxNesting:
		return fmt.Sprintf("it is more than %d directories deep", config.MaxNesting)
	}
	return ""
}

// databaseFile reports whether a directory entry looks like a database file, and returns its name without
// the extension.
func databaseFile(e os.DirEntry) (string, bool) {
	if !e.Type().IsRegular() && e.Type() != os.ModeSymlink || !config.DatabaseFile(e.Name()) {
		return "", false
	}
	return strings.TrimSuffix(e.Name(), filepath.Ext(e.Name())), true
}
