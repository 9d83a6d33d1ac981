package ownedfile

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestRootReadsOnlyWhatTheOwnerCouldRead(t *testing.T) {
	if os.Geteuid() != 0 {
		testenv.Missing(t, testenv.Root, "only root is restricted")
	}
	const root, owner = 0, 65534
	fifo := func(_, path string) error { return unix.Mkfifo(path, 0o600) }
	dangling := func(target, path string) error { return os.Symlink(target+".missing", path) }
	for name, c := range map[string]struct {
		fileOwner int
		place     func(target, path string) error
		want      error
	}{
		"owner's file":                  {owner, os.Rename, nil},
		"root's file":                   {root, os.Rename, nil},
		"symbolic link to owner's file": {owner, os.Symlink, nil},
		"hard link to owner's file":     {owner, os.Link, nil},
		"symbolic link to root's file":  {root, os.Symlink, ErrForeign},
		"hard link to root's file":      {root, os.Link, ErrForeign},
		"named pipe":                    {root, fifo, ErrForeign},
		"dangling link":                 {root, dangling, fs.ErrNotExist},
	} {
		dir, elsewhere := t.TempDir(), t.TempDir()
		target, linkedDir := filepath.Join(elsewhere, "target"), filepath.Join(elsewhere, "dir")
		testenv.Must(t, errors.Join(os.WriteFile(target, []byte("text"), 0o600), os.Chown(target, c.fileOwner, -1),
			os.Chown(dir, owner, -1), os.Symlink(dir, linkedDir), c.place(target, filepath.Join(dir, "file"))))
		for _, dir := range []string{dir, linkedDir} {
			if text, err := Read(dir, "file"); !errors.Is(err, c.want) || (string(text) == "text") != (c.want == nil) {
				t.Errorf("%s: Read() = %q, %v; want the error %v", name, text, err, c.want)
			}
		}
	}
}

func TestRootReadsALinkedSecretOnlyIfTheOwnerCan(t *testing.T) {
	if os.Geteuid() != 0 {
		testenv.Missing(t, testenv.Root, "only root is restricted")
	}
	const root, owner = 0, 65534
	credential, err := credentialOf(owner)
	testenv.Must(t, err)
	for name, c := range map[string]struct {
		group         int
		mode, dirMode fs.FileMode
		want          error
	}{
		"owner's group":     {int(credential.Gid), 0o440, 0o755, nil},
		"root's group":      {root, 0o440, 0o755, ErrForeign},
		"private directory": {int(credential.Gid), 0o444, 0o700, ErrForeign},
	} {
		dir, secrets := testenv.PublicDir(t), testenv.PublicDir(t)
		secret := filepath.Join(secrets, "secret")
		testenv.Must(t, errors.Join(os.WriteFile(secret, []byte("text"), 0o600), os.Chmod(secret, c.mode), os.Chown(secret, root, c.group),
			os.Chmod(secrets, c.dirMode), os.Chown(dir, owner, root), os.Symlink(secret, filepath.Join(dir, "file"))))
		if text, err := Read(dir, "file"); !errors.Is(err, c.want) || (string(text) == "text") != (c.want == nil) {
			t.Errorf("%s: Read() = %q, %v; want the error %v", name, text, err, c.want)
		}
	}
}
