package once

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/internal/sys/lazyregexp"
	"github.com/lsnode/lsnode/node/api"
)

// Limits on the files that are read to compute a release ID.
const (
	maxFiles = 20_000
	maxBytes = 512 << 20
)

// migrationDirs are the names that frameworks use for their migration directories: "migrate" in Rails;
// "migrations" in Django, Laravel, Prisma, Knex and others; and "alembic".
var migrationDirs = []string{"migrate", "migrations", "alembic"}

// skippedDirs are the names of subdirectories that are skipped when computing a release ID. They hold
// third-party code or files that differ between hosts.
var skippedDirs = []string{"node_modules", "vendor", "tmp", "log", "__pycache__", "site-packages", "target"}

// sqliteMagic is the header of every SQLite database. "lsnode once" identifies a release of an application by
// hashing its files. It skips files with this header, because running a migration changes them.
var sqliteMagic = []byte("SQLite format 3\x00")

// Release identifies a version of the application for "lsnode once", if the user gives no --id. The ID is a
// checksum of the command and of files such as migrations. It stays the same across restarts and changes when
// those files change.
type Release struct {
	ID string
	// Portable is like ID, but omits the host's interpreter, launchers and tool. It is empty if the command
	// names none. Two releases are the same if either checksum matches. Tasks are recorded under ID, which is all
	// that older versions compute.
	Portable string
	// Files is the number of application files, such as migrations, that went into the release's checksum.
	Files int
	// The Unhashed field names a script that the user's command mentions but that the checksum in ID does not
	// cover, or is "". An example is m.sql in sh -c 'sqlite3 db <m.sql'.
	//
	// Such files are left out because the command might write to them. The ID would then change, and the
	// command runs again for every new ID.
	Unhashed string
}

// Digest returns a checksum of the command's arguments.
func Digest(command []string) string {
	sum := sha256.New()
	for _, word := range command {
		fmt.Fprintf(sum, "%d:%s", len(word), word)
	}
	return hex.EncodeToString(sum.Sum(nil)[:16])
}

// ReleaseOf identifies a version of the application by hashing:
//   - the command
//   - the files and directories that the command's arguments name, except dir itself and "/"
//   - the additional paths given
//   - the migration directories under dir
//
// SQLite databases and their journal files are ignored. A symbolic link to a directory is followed only if it
// is dir or one of the paths listed above.
//
// With everyDeploy, a program outside dir counts as the host's migration tool if dir has a migration directory.
// Otherwise the program itself may contain the migrations.
func ReleaseOf(dir string, command, more []string, everyDeploy bool) (Release, error) {
	dir, err := filepath.EvalSymlinks(dir)
	if err != nil {
		return Release{}, fmt.Errorf("compute the release ID: %w; identify the release with --id", err)
	}
	r := hasher{sum: sha256.New(), portable: sha256.New(), visited: map[string]bool{}}
	fmt.Fprintln(io.MultiWriter(r.sum, r.portable), Digest(command))
	for _, path := range more {
		if _, err := os.Stat(resolvePath(dir, path)); err != nil {
			return Release{}, fmt.Errorf("compute the release ID: %w", err)
		}
	}
	paths := slices.Concat(command, more)
	found, err := findMigrations(dir)
	if err != nil {
		return Release{}, fmt.Errorf("search for migrations in %s: %w; identify the release with --id", dir, err)
	}
	// A command with a host program already has a Portable checksum, which must stay equal to the recorded ones.
	isTool := everyDeploy && len(found) > 0 && isOutsideProgram(dir, resolvePath(dir, command[0])) &&
		!slices.ContainsFunc(command, func(word string) bool { return isHostProgram(dir, resolvePath(dir, word)) })
	seen := map[string]bool{}
	for i, path := range append(paths, found...) {
		path, _ = followDirLink(resolvePath(dir, path))
		if seen[path] || i < len(command) && (path == dir || path == "/") {
			continue
		}
		seen[path] = true
		r.ofHost = i < len(command) && (isHostProgram(dir, path) || i == 0 && isTool) &&
			!slices.ContainsFunc(more, func(named string) bool { return resolvePath(dir, named) == path })
		if err := r.add(path); err != nil {
			return Release{}, fmt.Errorf("compute the release ID: %w; identify the release with --id", err)
		}
	}
	release := Release{ID: hex.EncodeToString(r.sum.Sum(nil)[:8]), Files: r.files, Unhashed: r.unhashed(dir, command)}
	if portable := hex.EncodeToString(r.portable.Sum(nil)[:8]); portable != release.ID {
		if release.Portable = portable; isTool {
			release.Portable = toolPrefix + portable
		}
	}
	return release, nil
}

// toolPrefix marks a [Release.Portable] that omits a migration tool. Older versions compute no such checksum.
const toolPrefix = "tool-"

// Published returns the checksums by which nodes compare their releases. Every version computes the same release.
// withoutTool is set if that covers a migration tool, whose build may differ between hosts.
func Published(req api.Once) (release, withoutTool string) {
	if strings.HasPrefix(req.Portable, toolPrefix) {
		return req.ID, req.Portable
	}
	return cmp.Or(req.Portable, req.ID), ""
}

// scriptName matches the path of a script inside shell or SQL text.
var scriptName = lazyregexp.New(`[\pL\pN_./-]+\.(sql|sh|py|rb|js|mjs|ts|php)\b`)

// The unhashed method looks for a script that the command mentions but that is missing from the release's
// checksum. It returns the script's name, or "". An example is m.sql in sh -c 'sqlite3 db <m.sql'.
func (r *hasher) unhashed(dir string, command []string) string {
	for _, name := range scriptName.FindAllString(strings.Join(command, " "), -1) {
		path := resolvePath(dir, name)
		// r.visited is the set of hashed files. Look the file up twice: by its path as given, and with the
		// symlinks in its directory resolved. The set may hold either form.
		parent, _ := filepath.EvalSymlinks(filepath.Dir(path))
		hashed := r.visited[path] || r.visited[filepath.Join(parent, filepath.Base(path))]
		if st, err := os.Stat(path); err == nil && st.Mode().IsRegular() && !hashed {
			return name
		}
	}
	return ""
}

func resolvePath(dir, path string) string {
	if filepath.IsAbs(path) {
		return filepath.Clean(path)
	}
	return filepath.Join(dir, path)
}

// followDirLink returns the target of path and true if path is a symbolic link to a directory. Otherwise it
// returns path and false. [filepath.WalkDir] does not follow such a link, even at its root.
func followDirLink(path string) (string, bool) {
	if st, err := os.Lstat(path); err != nil || st.Mode()&fs.ModeSymlink == 0 {
		return path, false
	}
	target, err := filepath.EvalSymlinks(path)
	if err != nil {
		return path, false
	}
	if st, err := os.Stat(target); err != nil || !st.IsDir() {
		return path, false
	}
	return target, true
}

// findMigrations returns the directories under dir whose names are in migrationDirs. It does not search
// hidden directories or skippedDirs.
func findMigrations(dir string) (found []string, err error) {
	seen := 0
	err = filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if seen++; seen > 10*maxFiles {
			return errors.New("too many files")
		}
		if err == nil && slices.Contains(migrationDirs, d.Name()) {
			if target, linked := followDirLink(path); linked {
				found = append(found, target)
			}
		}
		if err != nil || !d.IsDir() || path == dir {
			// Skip entries that cannot be a migration directory. Ignore read errors too, because the
			// application could not run migrations from an unreadable directory.
			return nil
		}
		switch name := d.Name(); {
		case strings.HasPrefix(name, "."), slices.Contains(skippedDirs, name):
			return fs.SkipDir
		case slices.Contains(migrationDirs, name):
			found = append(found, path)
			return fs.SkipDir
		}
		return nil
	})
	return found, err
}

// hasher adds files to a checksum and enforces maxFiles and maxBytes.
type hasher struct {
	sum      hash.Hash
	portable hash.Hash // omits the files that are added while ofHost is set
	ofHost   bool
	files    int
	bytes    int64
	visited  map[string]bool // paths passed to addFile
}

// The add method hashes a file, or the files under a directory in lexical order. It skips hidden subdirectories
// and skippedDirs.
//
// The path may be any word from the user's command line, so failing to find or list the path itself is not an
// error. Failing to read a file's content or to list a subdirectory is an error.
func (r *hasher) add(path string) error {
	return filepath.WalkDir(path, func(file string, d fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrInvalid) || err != nil && file == path {
			return nil
		}
		if err != nil {
			return err
		}
		if d.IsDir() {
			if file != path && (strings.HasPrefix(d.Name(), ".") || slices.Contains(skippedDirs, d.Name())) {
				return fs.SkipDir
			}
			return nil
		}
		name, err := filepath.Rel(path, file)
		if err != nil {
			return err
		}
		return r.addFile(file, name)
	})
}

func (r *hasher) addFile(path, name string) (err error) {
	r.visited[path] = true
	st, err := os.Stat(path) // Use Stat, not Lstat, so that a symbolic link's target is hashed.
	if err != nil || !st.Mode().IsRegular() || strings.HasSuffix(path, "-wal") || strings.HasSuffix(path, "-shm") ||
		strings.HasSuffix(path, "-journal") {
		return nil
	}
	if isLiveDatabase(path) {
		return nil
	}
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	head := make([]byte, len(sqliteMagic))
	n, err := io.ReadFull(f, head)
	if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
		return err
	}
	if bytes.Equal(head[:n], sqliteMagic) {
		return nil
	}
	var sum io.Writer = r.sum
	if !r.ofHost {
		r.files++
		sum = io.MultiWriter(r.sum, r.portable)
	}
	if r.bytes += st.Size(); r.files > maxFiles || r.bytes > maxBytes {
		return fmt.Errorf("%s: more than %d files or %d bytes", path, maxFiles, maxBytes)
	}
	fmt.Fprintf(sum, "%s\n%d\n%s", name, st.Size(), head[:n])
	_, err = io.Copy(sum, f)
	return err
}
