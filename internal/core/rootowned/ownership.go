// Package rootowned adds a suggested chown command to "permission denied" errors that involve files owned by
// root. A node that has run once as root leaves such files in its data directory and beside its databases.
//
// The [Advisor] changes no file. It suggests nothing if the files belong to another user, who may be the
// application's user.
//
// [MkdirAll] keeps a root node from causing such errors with the directories that it creates, and [Preserve]
// does the same for a command that root runs on a stopped node.
package rootowned

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/internal/sys/shellword"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
)

// Advisor suggests chown commands for one node. It is safe for concurrent use.
type Advisor struct {
	dataDir string
	uid     int // effective uid of this process
	root    int // The uid that counts as root: 0, except in tests.
}

// New returns an [Advisor], which suggests chown commands to fix permission errors, for the node with the given
// data directory.
func New(dataDir string) Advisor { return Advisor{dataDir: dataDir, uid: os.Geteuid()} }

// Explain appends a suggested chown command to err if err is a permission error that involves files owned by
// root. Otherwise it returns err unchanged.
func (a Advisor) Explain(err error) error {
	if advice := a.advice(err); advice != "" {
		return fmt.Errorf("%w; %s", err, advice)
	}
	return err
}

// ExplainDatabase appends a suggested chown command to the error text in a database's status, if that text
// reports a permission error. It looks for files owned by root among the database's files at path and in
// stateDir. If it finds none, it returns the text unchanged.
func (a Advisor) ExplainDatabase(text, path, stateDir string) string {
	if !strings.Contains(text, syscall.EACCES.Error()) && !strings.Contains(text, string(sqlitedb.NoAccess)) {
		return text
	}
	var state []string
	entries, _ := os.ReadDir(stateDir) // If ReadDir fails, stateDir itself is still checked.
	for _, e := range entries {
		state = append(state, filepath.Join(stateDir, e.Name()))
	}
	if advice := a.suggest(append(state, stateDir), path); advice != "" {
		return text + "; " + advice
	}
	return text
}

// advice returns a suggested chown command if err is a permission error that involves files owned by root, and
// "" otherwise.
func (a Advisor) advice(err error) string {
	if r, ok := errors.AsType[*sqlitedb.Refusal](err); ok && r.Reason == sqlitedb.NoAccess {
		return a.suggest(nil, r.Path)
	}
	if !errors.Is(err, fs.ErrPermission) {
		return ""
	}
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		return a.suggest([]string{e.Path}, "")
	}
	if e, ok := errors.AsType[*os.LinkError](err); ok {
		return a.suggest([]string{e.Old, e.New}, "")
	}
	return ""
}

// suggest helps with files that an earlier run as root has left inaccessible. It returns a message with chown
// commands for the given paths, and for the database's files if database is not "". The message is empty if
// suggest finds no file or directory that root owns, or if this process runs as root.
func (a Advisor) suggest(paths []string, database string) string {
	if a.uid == a.root {
		return ""
	}
	if database != "" {
		paths = append(paths, database, database+"-wal", database+"-shm")
		// The directory must be writable too, because SQLite creates the -wal and -shm files in it.
		if dir := filepath.Dir(database); unix.Access(dir, unix.W_OK|unix.X_OK) != nil {
			paths = append(paths, dir)
		}
	}
	var inDataDir bool
	var files, commands []string
	for _, path := range paths {
		if rel, inside := a.inDataDir(path); inside {
			inDataDir = inDataDir || a.hasRootOwnedAncestor(rel)
		} else if a.ownedByRoot(path) {
			files = append(files, shellword.Quote(path))
		}
	}
	name := a.userName()
	if inDataDir {
		commands = append(commands, "chown -R "+shellword.Quote(name)+" "+shellword.Quote(a.dataDir))
	}
	if len(files) > 0 {
		commands = append(commands, "chown "+shellword.Quote(name)+" "+strings.Join(files, " "))
	}
	if len(commands) == 0 {
		return ""
	}
	return fmt.Sprintf("lsnode runs as %s, but files belong to root; if lsnode has run as root before, run as root: %s",
		name, strings.Join(commands, " && "))
}

// inDataDir returns path relative to the data directory, and reports whether it is that directory or inside
// it.
func (a Advisor) inDataDir(path string) (rel string, inside bool) {
	dir, dirErr := filepath.Abs(a.dataDir)
	path, pathErr := filepath.Abs(path)
	rel, err := filepath.Rel(dir, path)
	return rel, a.dataDir != "" && errors.Join(dirErr, pathErr, err) == nil && filepath.IsLocal(rel)
}

// hasRootOwnedAncestor reports whether root owns rel, a path in the data directory, or any of its parents
// up to and including the data directory.
func (a Advisor) hasRootOwnedAncestor(rel string) bool {
	for ; rel != "."; rel = filepath.Dir(rel) {
		if a.ownedByRoot(filepath.Join(a.dataDir, rel)) {
			return true
		}
	}
	return a.ownedByRoot(a.dataDir)
}

func (a Advisor) ownedByRoot(path string) bool {
	var st unix.Stat_t
	return unix.Stat(path, &st) == nil && int(st.Uid) == a.root
}

// userName returns the name of this process's user, or its number if it has no name, as in a container.
func (a Advisor) userName() string {
	id := strconv.Itoa(a.uid)
	if u, err := user.LookupId(id); err == nil {
		return u.Username
	}
	return id
}
