package ownedfile

import (
	"context"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"syscall"
	"time"
)

// readTimeout limits [readAs], because the user can replace the file with a pipe.
const readTimeout = 10 * time.Second

// readAs reads a file in a child process with a user's permissions. The file's mode would not tell whether the user can read
// it, because the directories on its path and access control lists count too.
func readAs(uid uint32, path string) ([]byte, error) {
	credential, err := credentialOf(uid)
	if err != nil {
		return nil, err
	}
	if path, err = filepath.Abs(path); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), readTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "head", "-c", strconv.Itoa(maxSize), path)
	// The path can lead into /proc/self, so the child gets nothing of root's.
	cmd.Dir, cmd.Env, cmd.SysProcAttr = "/", []string{}, &syscall.SysProcAttr{Credential: credential, Setsid: true}
	return cmd.Output()
}

// credentialOf returns a user's IDs, with all the groups of which the user is a member.
func credentialOf(uid uint32) (*syscall.Credential, error) {
	account, err := user.LookupId(strconv.Itoa(int(uid)))
	if err != nil {
		return nil, err
	}
	groups, err := account.GroupIds()
	if err != nil {
		return nil, err
	}
	var ids []uint32
	for _, group := range append([]string{account.Gid}, groups...) {
		id, err := strconv.ParseUint(group, 10, 32)
		if err != nil {
			return nil, err
		}
		ids = append(ids, uint32(id))
	}
	return &syscall.Credential{Uid: uid, Gid: ids[0], Groups: ids[1:]}, nil
}
