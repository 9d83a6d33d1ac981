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
	"github.com/lsnode/lsnode/archive/store/files"
)

const (
	private  = files.Private + "/sftp"
	newDir   = private + "/new"   // what is being written
	claimDir = private + "/claim" // who may name and remove which object
	// refusals is how often a folder that nobody seems to hold may be refused, and
	// breaks how often a claim may outlive being broken: then the server can't do it.
	refusals = 20
	breaks   = 3
)

// claim is a folder of one writer, with which it comes to have an object for itself.
// See the package's description.
type claim struct {
	store   *Store
	session *session
	id      string
	outer   string // the folder that holds only the one of this claim
	aside   string // the folder of this claim
}

// begin makes the folder of a claim for an object.
func (s *Store) begin(c *session, key string) (*claim, error) {
	if _, ok := c.HasExtension("posix-rename@openssh.com"); !ok {
		return nil,
			errors.New("the server's SFTP has no posix-rename@openssh.com, without which nothing can be written safely: " +
				"OpenSSH's has it, unless it is told to let nobody write")
	}
	k := &claim{store: s, session: c, id: files.TempName()}
	k.outer = s.path(path.Join(newDir, k.id))
	k.aside = path.Join(k.outer, k.id)
	err := c.Mkdir(k.outer)
	if errors.Is(err, fs.ErrNotExist) {
		if err := s.there(c, key); err != nil {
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
		return nil, fmt.Errorf("make folder %s: %w", k.outer, err)
	}
	if err := c.Mkdir(k.aside); err != nil {
		return nil, fmt.Errorf("make folder %s: %w", k.aside, err)
	}
	return k, nil
}

// path returns where a file of the claim is. Whoever renames it from or to there
// fails once the claim is broken.
func (k *claim) path(name string) string { return path.Join(k.aside, name) }

// claimOf returns the folder that excludes other writers of an object.
func (s *Store) claimOf(key string) string {
	return s.path(path.Join(claimDir, fmt.Sprintf("%.16x", sha256.Sum256([]byte(key)))))
}

// take waits until nobody else has the object, and claims it.
func (k *claim) take(ctx context.Context, key string) error {
	at := k.store.claimOf(key)
	holder, since, refused, broken := "", time.Now(), 0, 0
	for {
		err := k.session.PosixRename(k.outer, at)
		if err == nil {
			k.outer, k.aside = at, path.Join(at, k.id)
			return nil
		}
		if !failure(err) {
			return fmt.Errorf("rename %s to %s: %w", k.outer, at, err)
		}
		now, look := k.session.holder(at)
		if look != nil {
			return look
		}
		if now != "" {
			refused = 0
		}
		switch {
		case now == "":
			if refused++; refused >= refusals {
				return fmt.Errorf("the server can't rename a folder (%s to %s), by which writers exclude each other: %w", k.outer,
					at, err)
			}
			// Some servers put a folder in the place of none only.
			if err := k.session.RemoveDirectory(at); lost(err) {
				return err
			}
		case now != holder:
			holder, since, broken = now, time.Now(), 0
		case time.Since(since) > k.store.options.Patience:
			if broken == breaks {
				return fmt.Errorf("remove %s, which a dead writer has left: the server does not do it", path.Join(at, now))
			}
			k.session.discard(path.Join(at, now))
			since = time.Now()
			broken++
		}
		if err := store.Pause(ctx, 20*time.Millisecond); err != nil {
			return err
		}
	}
}

// holder returns whose claim a folder is, or "".
func (c *session) holder(at string) (string, error) {
	infos, err := c.list(at)
	if files.Absent(err) {
		return "", nil
	}
	if err != nil {
		return "", fmt.Errorf("read folder %s: %w", at, err)
	}
	for _, info := range infos {
		return info.Name(), nil
	}
	return "", nil
}

// release gives the object free. What fails here is left to others, as after a crash.
func (k *claim) release() {
	k.session.discard(k.aside)
	_ = k.session.RemoveDirectory(k.outer) // unless it is another one's by now
}

// discard removes a folder with the files in it.
func (c *session) discard(dir string) {
	if err := c.RemoveDirectory(dir); !failure(err) {
		return
	}
	infos, err := c.ReadDir(dir)
	if err != nil {
		return
	}
	for _, info := range infos {
		_ = c.Remove(path.Join(dir, info.Name())) // the folder stays if this fails
	}
	_ = c.RemoveDirectory(dir)
}

// abandon removes what an attempt left behind whose connection was lost.
func (k *claim) abandon(c *session, key string) {
	for _, outer := range []string{k.store.path(path.Join(newDir, k.id)), k.store.claimOf(key)} {
		c.discard(path.Join(outer, k.id))
		_ = c.RemoveDirectory(outer) // unless it is another one's
	}
}

// sweepOld removes what writers that crashed left behind, as far as it can.
func (s *Store) sweepOld(c *session) {
	for _, top := range []string{newDir, claimDir} {
		outers, err := c.ReadDir(s.path(top))
		if err != nil {
			return
		}
		for _, outer := range outers {
			dir := path.Join(s.path(top), outer.Name())
			if id, err := c.holder(dir); err == nil && files.Abandoned(id) {
				c.discard(path.Join(dir, id))
			}
			if top == claimDir || files.Abandoned(outer.Name()) {
				_ = c.RemoveDirectory(dir) // unless it is in use
			}
		}
	}
}
