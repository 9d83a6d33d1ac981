package sftp

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"time"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/internal/filelayout"
)

const (
	private  = filelayout.Private + "/sftp"
	newDir   = private + "/new"   // Staging directories of writes in progress.
	claimDir = private + "/claim" // Lock directories of the objects being changed.
	// These limits make a write fail instead of looping forever on a server that does not support the locking
	// protocol. maxRejections is how many times in a row taking a free lock may fail. maxBreaks is how many
	// times to try removing one stale lock.
	maxRejections = 20
	maxBreaks     = 3
)

// A claim is one attempt to change an object. It owns a directory of temporary files, which also serves as its
// lock on the object. The package comment describes the locking protocol.
type claim struct {
	store   *Store
	session *session
	id      string
	// The outer field is the path of the parent directory of claim.dir. A writer locks an object by renaming
	// that parent to the object's lock path, and then stores the new path here.
	outer  string
	dir    string // directory that holds the staged files
	synced int64  // number of bytes of the file newContent that are known to be durable
}

// newClaim creates the staging directory for a write to key. It does not lock the object; acquire does
// that.
func (s *Store) newClaim(c *session, key string) (*claim, error) {
	if _, ok := c.HasExtension("posix-rename@openssh.com"); !ok {
		return nil,
			errors.New("the SFTP server does not support posix-rename@openssh.com, which safe writes require; " +
				"OpenSSH supports it unless it is configured as read-only")
	}
	k := &claim{store: s, session: c, id: filelayout.TempName()}
	k.outer = s.path(path.Join(newDir, k.id))
	k.dir = path.Join(k.outer, k.id)
	err := c.Mkdir(k.outer)
	if errors.Is(err, fs.ErrNotExist) {
		if err := s.checkAnchor(c, key); err != nil {
			return nil, err
		}
		for _, dir := range []string{newDir, claimDir} {
			if err := c.mkdirAll(s.path(dir)); err != nil {
				return nil, err
			}
		}
		err = c.Mkdir(k.outer)
	}
	if err != nil {
		return nil, fmt.Errorf("create directory %s: %w", k.outer, err)
	}
	if err := c.Mkdir(k.dir); err != nil {
		return nil, fmt.Errorf("create directory %s: %w", k.dir, err)
	}
	return k, nil
}

// The path method returns the path of a file in this writer's temporary directory. The writer locks an object
// by moving that directory under a lock path that all writers share. Another writer may delete the directory
// there to break a stale lock.
func (k *claim) path(name string) string { return path.Join(k.dir, name) }

// claimOf returns the path of the directory that serves as the lock for key.
func (s *Store) claimOf(key string) string {
	return s.path(path.Join(claimDir, fmt.Sprintf("%.16x", sha256.Sum256([]byte(key)))))
}

// acquire blocks until this writer holds the lock on key. If another writer holds the lock for longer than
// Options.Patience, acquire removes that lock as stale.
func (k *claim) acquire(ctx context.Context, key string) error {
	at := k.store.claimOf(key)
	holder, since, refused, broken := "", time.Now(), 0, 0
	for {
		err := k.session.PosixRename(k.outer, at)
		if err == nil {
			k.outer, k.dir = at, path.Join(at, k.id)
			return nil
		}
		if !isStatusError(err) {
			return fmt.Errorf("rename %s to %s: %w", k.outer, at, err)
		}
		current, checkErr := k.session.holder(at)
		if checkErr != nil {
			return checkErr
		}
		if current != "" {
			refused = 0
		}
		switch {
		case current == "":
			if refused++; refused >= maxRejections {
				return fmt.Errorf("the server cannot rename a directory (%s to %s), which locking between writers requires: %w",
					k.outer,
					at, err)
			}
			// Nobody holds the lock, so remove the empty lock directory: some servers cannot rename onto an existing
			// directory.
			if err := k.session.RemoveDirectory(at); isConnLost(err) {
				return err
			}
		case current != holder:
			holder, since, broken = current, time.Now(), 0
		case time.Since(since) > k.store.options.Patience:
			if broken == maxBreaks {
				return fmt.Errorf("remove stale lock %s: the server did not remove it", path.Join(at, current))
			}
			k.session.discard(path.Join(at, current))
			since = time.Now()
			broken++
		}
		if err := store.Pause(ctx, 20*time.Millisecond); err != nil {
			return err
		}
	}
}

// holder returns the ID of the writer that holds the given lock directory, or "" if there is none.
func (c *session) holder(at string) (string, error) {
	infos, err := c.list(at)
	if filelayout.Absent(err) {
		return "", nil
	}
	if err != nil {
		return "", fmt.Errorf("read directory %s: %w", at, err)
	}
	for _, info := range infos {
		return info.Name(), nil
	}
	return "", nil
}

// release removes the staging directory, which frees the lock. It ignores errors: other writers clean up
// leftovers, as they do after a crash.
func (k *claim) release() {
	k.session.discard(k.dir)
	// A writer holds an object's lock by keeping its staging directory inside the object's lock directory.
	// Remove the directory that enclosed ours. If another writer has taken the lock meanwhile, that directory
	// is not empty, and the removal fails harmlessly.
	_ = k.session.RemoveDirectory(k.outer)
}

// discard removes a directory and the files in it, ignoring errors.
func (c *session) discard(dir string) {
	if err := c.RemoveDirectory(dir); !isStatusError(err) {
		return
	}
	infos, err := c.ReadDir(dir)
	if err != nil {
		return
	}
	for _, info := range infos {
		_ = c.Remove(path.Join(dir, info.Name())) // If this fails, the directory is left behind.
	}
	_ = c.RemoveDirectory(dir)
}

// abandon cleans up after a failed attempt to write key. It removes the attempt's temporary files and releases
// its lock on the object, if it holds one. The caller passes a working connection in c, because the attempt's
// own connection may be lost.
func (k *claim) abandon(c *session, key string) {
	for _, outer := range []string{k.store.path(path.Join(newDir, k.id)), k.store.claimOf(key)} {
		c.discard(path.Join(outer, k.id))
		// Remove the directory that enclosed this attempt's files. In the second iteration, that is the
		// object's lock directory. If another writer now holds the lock, its files are in there, and the
		// removal fails harmlessly.
		_ = c.RemoveDirectory(outer)
	}
}

// sweepOld cleans up after crashed writers. It removes staging directories and locks whose writes started at
// least a day ago, and empty lock directories. It ignores errors.
func (s *Store) sweepOld(c *session) {
	for _, top := range []string{newDir, claimDir} {
		outers, err := c.ReadDir(s.path(top))
		if err != nil {
			return
		}
		for _, outer := range outers {
			dir := path.Join(s.path(top), outer.Name())
			if id, err := c.holder(dir); err == nil && filelayout.Abandoned(id) {
				c.discard(path.Join(dir, id))
			}
			if top == claimDir || filelayout.Abandoned(outer.Name()) {
				// RemoveDirectory removes only an empty directory, so it fails harmlessly if a writer has files
				// in this one.
				_ = c.RemoveDirectory(dir)
			}
		}
	}
}
