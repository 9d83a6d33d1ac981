package main

import (
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/testcluster"
)

// serviceID is the user and group "nobody", which stand in for those of the service.
const serviceID = 65534

// serviceLauncher returns the words that make a command run as serviceID, or none unless the benchmark runs as root. A
// change of user clears the parent-death signal, so the launcher sets it again.
func serviceLauncher() []string {
	if os.Geteuid() != 0 {
		return nil
	}
	return []string{"setpriv", fmt.Sprint("--reuid=", serviceID), fmt.Sprint("--regid=", serviceID), "--clear-groups", "--pdeathsig=KILL"}
}

// serviceScript runs the binary beside it. Its format argument is the [serviceLauncher].
const serviceScript = `#!/bin/sh
ulimit -l unlimited 2>/dev/null
cd "${0%%/*}" || exit
HOME=$PWD exec %s "$PWD/lsnode" "$@"
`

// dropPrivileges makes a cluster's nodes run without root, as the service does, and gives them all files of the running
// benchmark. As root, SQLite sets the owner of each WAL that it opens, and a failover with thousands of tenants takes
// seconds longer. Call dropPrivileges before the nodes start. It does nothing unless the benchmark runs as root.
func (b *bench) dropPrivileges(c *testcluster.Cluster) error {
	if os.Geteuid() != 0 {
		return nil
	}
	// The original binary may be in root's build cache.
	if out, err := exec.Command("cp", b.binary, filepath.Join(c.Dir, "lsnode")).CombinedOutput(); err != nil {
		return fmt.Errorf("copy the binary: %w: %s", err, out)
	}
	script := filepath.Join(c.Dir, "unprivileged")
	if err := os.WriteFile(script, fmt.Appendf(nil, serviceScript, strings.Join(serviceLauncher(), " ")), 0o755); err != nil {
		return err
	}
	for _, n := range c.Nodes {
		n.Binary = script
		// Cluster.StartNode would create this directory as root.
		if err := os.MkdirAll(filepath.Dir(n.DB(testcluster.DatabaseName)), 0o700); err != nil {
			return err
		}
	}
	if err := os.Chmod(b.dir, 0o711); err != nil {
		return err
	}
	if err := giveToService(b.partPath("")); err != nil {
		return err
	}
	if out, err := exec.Command(script, "version").CombinedOutput(); err != nil {
		return fmt.Errorf("run lsnode as user %d, who needs access to -dir: %w: %s", serviceID, err, out)
	}
	return nil
}

// giveToService changes the owner of a directory tree to serviceID.
func giveToService(dir string) error {
	return filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		return os.Lchown(path, serviceID, serviceID)
	})
}

// asService runs work so that the files which it creates on the calling goroutine belong to the user of
// [bench.dropPrivileges]. The rest of the process keeps root, which perf needs.
func asService(work func() error) error {
	if os.Geteuid() != 0 {
		return work()
	}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	defer unix.Setfsgid(0)
	defer unix.Setfsuid(0)
	if err := unix.Setfsgid(serviceID); err != nil {
		return fmt.Errorf("change the thread's group: %w", err)
	}
	if err := unix.Setfsuid(serviceID); err != nil {
		return fmt.Errorf("change the thread's user: %w", err)
	}
	return work()
}
