package catalog

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/node/config"
)

// foundFile is a file of the watched directory that may be a database.
type foundFile struct {
	name  string // of the database
	path  string
	shown string // as it is called in the directory
	link  bool
}

// findDatabases lists what may be databases in a directory and, if nested, in the folders below
// it. folders are those that were looked through; refused says what is left out, and why.
func findDatabases(dir string,
	nested bool) (files []foundFile, folders []string, refused map[string]string, err error) {
	refused = map[string]string{}
	var look func(folder []string) error
	look = func(folder []string) error {
		here := filepath.Join(append([]string{dir}, folder...)...)
		entries, err := os.ReadDir(here)
		if err != nil {
			return err
		}
		folders = append(folders, here)
		for _, e := range entries {
			inside := append(slices.Clone(folder), e.Name())
			if name, ok := databaseFile(e); ok {
				f := foundFile{path: filepath.Join(here, e.Name()), shown: path.Join(inside...), link: e.Type() == fs.ModeSymlink}
				f.name = strings.Join(append(slices.Clone(folder), name), config.FolderMark)
				if why := config.UnfitPart(name); len(folder) > 0 && why != "" {
					refused[f.shown] = fmt.Sprintf("take %s: %s", f.path, why)
					continue
				}
				files = append(files, f)
				continue
			}
			if !nested || strings.HasPrefix(e.Name(), ".") || !e.IsDir() && !linkedFolder(here, e) {
				continue
			}
			if why := leftOut(e, len(inside)); why != "" {
				refused[path.Join(inside...)] = fmt.Sprintf("look for databases in %s: %s", filepath.Join(here, e.Name()), why)
				continue
			}
			if err := look(inside); err != nil { // others are taken all the same
				refused[path.Join(inside...)] = fmt.Sprintf("look for databases: %v", err)
			}
		}
		return nil
	}
	err = look(nil)
	return files, folders, refused, err
}

// linkedFolder tells whether an entry is a symbolic link to a folder.
func linkedFolder(dir string, e fs.DirEntry) bool {
	if e.Type() != fs.ModeSymlink {
		return false
	}
	st, err := os.Stat(filepath.Join(dir, e.Name()))
	return err == nil && st.IsDir()
}

// leftOut says why a folder is not looked through; "": it is.
func leftOut(e fs.DirEntry, depth int) string {
	switch {
	case e.Type() == fs.ModeSymlink:
		return "it is a symbolic link, which is not followed: mount the folder there, or name its files with --db NAME=PATH"
	case depth > config.MaxNesting:
		return fmt.Sprintf("it is more than %d folders deep", config.MaxNesting)
	}
	return config.UnfitPart(e.Name())
}

// databaseFile tells whether a directory entry is a database that is taken, and
// the name it gets.
func databaseFile(e os.DirEntry) (string, bool) {
	if !e.Type().IsRegular() && e.Type() != os.ModeSymlink || !config.DatabaseFile(e.Name()) {
		return "", false
	}
	return strings.TrimSuffix(e.Name(), filepath.Ext(e.Name())), true
}
