package sftp

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/internal/filelayout"
)

// errDirKeepsVanishing reports that other writers repeatedly removed the object's directory.
var errDirKeepsVanishing = errors.New("its directory was removed repeatedly")

// install renames the staged files to the object's paths. It makes up to 10 attempts if the target
// directory disappears, because a concurrent Delete removes directories that are empty.
func (k *claim) install(key string, hasMeta, createOnly bool) error {
	for range 10 {
		err := k.installOnce(key, hasMeta, createOnly)
		if !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if err := k.checkHeld(); err != nil {
			return err
		}
	}
	return errDirKeepsVanishing
}

// installOnce renames an object's staged metadata file into place and then its content file, syncing the
// directory after each. If hasMeta is false, it removes any old metadata file instead of installing one. If
// createOnly is set, the object must not exist.
func (k *claim) installOnce(key string, hasMeta, createOnly bool) error {
	dir := k.store.path(parent(key))
	if err := k.session.mkdirAll(dir); err != nil {
		return err
	}
	in, err := k.session.openDir(dir)
	if err != nil {
		return err
	}
	defer in.close()
	name, meta := k.store.path(key), k.store.path(filelayout.MetaName(key))
	if hasMeta {
		if err := k.session.PosixRename(k.path(newMeta), meta); err != nil {
			return fmt.Errorf("rename %s to %s: %w", k.path(newMeta), meta, err)
		}
	} else if err := k.remove(meta, oldMeta); err != nil {
		return err
	}
	if err := in.sync(); err != nil {
		return err
	}
	rename := k.session.PosixRename
	if createOnly {
		rename = k.session.Rename // Unlike PosixRename, the plain SFTP rename fails if the target exists.
	}
	if err := rename(k.path(newContent), name); err != nil {
		if exists, checkErr := k.session.exists(name); createOnly && isStatusError(err) && checkErr == nil && exists {
			return store.ErrExists
		}
		return fmt.Errorf("rename %s to %s: %w", k.path(newContent), name, err)
	}
	return in.sync()
}

// The remove method deletes a file, if it exists, but only while this writer holds the object's lock.
//
// To enforce that, the method moves the file into this writer's staging directory and deletes it there. If
// another writer has broken the lock, the staging directory is gone and the move fails.
func (k *claim) remove(name, as string) error {
	err := k.session.PosixRename(name, k.path(as))
	if errors.Is(err, fs.ErrNotExist) {
		return k.checkHeld()
	}
	if err != nil {
		return fmt.Errorf("rename %s to %s: %w", name, k.path(as), err)
	}
	if err := k.session.Remove(k.path(as)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove %s: %w", k.path(as), err)
	}
	return nil
}

// checkHeld returns errBroken if another writer has removed this writer's lock as stale.
func (k *claim) checkHeld() error {
	exists, err := k.session.exists(k.dir)
	if err == nil && !exists {
		return errBroken
	}
	return err
}

// prune removes dir and its parents as long as they are empty, and makes the removal durable. It never removes
// the store's root directory.
func (s *Store) prune(c *session, dir string) error {
	for dir != "." && c.RemoveDirectory(s.path(dir)) == nil {
		dir = parent(dir)
	}
	in, err := c.openDir(s.path(dir))
	if errors.Is(err, fs.ErrNotExist) {
		return nil // Another writer removed the directory, so there is nothing to sync.
	}
	if err != nil {
		return err
	}
	defer in.close()
	return in.sync()
}
