package testcluster

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	mathrand "math/rand/v2"

	"github.com/lsnode/lsnode/testcluster/app"
)

// Host simulates the machine of one node for power-failure tests. It consists of the node and its disk. The
// caller manages the applications that run on it.
type Host struct {
	*Node
	disk *Disk
	boot string // Path of the file that the node reads in place of the kernel's boot ID.
}

// diskBytes is the size of a host's disk. The image file is sparse.
const diskBytes = 512 << 20

// newHost creates a host for n. Its disk, mounted at dir, holds n's data directory and databases.
func newHost(n *Node, dir string) (*Host, error) {
	h := &Host{Node: n, boot: dir + ".boot"}
	var err error
	if h.disk, err = NewDisk(dir+".img", dir, diskBytes); err != nil {
		return nil, err
	}
	n.Boot = h.boot
	return h, h.newBoot()
}

// newBoot generates a new boot ID, so that the node's next process sees a rebooted machine.
func (h *Host) newBoot() error {
	b := make([]byte, 16)
	rand.Read(b) // never fails
	text := fmt.Sprintf("%x-%x-%x-%x-%x\n", b[:4], b[4:6], b[6:8], b[8:10], b[10:])
	if err := os.WriteFile(h.boot, []byte(text), 0o444); err != nil {
		return fmt.Errorf("boot host of %s: %w", h.Name, err)
	}
	return nil
}

// PowerOff simulates a power failure. It suspends the node, the node's guard processes and the given
// applications, so that work in progress stays half done. It then cuts the disk's power, kills the processes
// and unmounts the disk. It is not an error if the node has already exited, for example because its guard
// process killed it.
func (h *Host) PowerOff(rng *mathrand.Rand, apps ...*app.Child) error {
	// The processes cannot all be suspended at the same instant, so suspend them in random order.
	halt := func() error {
		// A node that is shutting down may have exited before Running reports it.
		if err := h.Stop(); h.Running() && !errors.Is(err, syscall.ESRCH) {
			return err
		}
		return nil
	}
	halts := []func() error{halt, func() error { return h.SignalGuards(syscall.SIGSTOP) }}
	for _, c := range apps {
		halts = append(halts, func() error { c.Pause(); return nil })
	}
	rng.Shuffle(len(halts), func(i, j int) { halts[i], halts[j] = halts[j], halts[i] })
	var errs []error
	for _, halt := range halts {
		errs = append(errs, halt())
	}
	errs = append(errs, h.disk.Fail(rng))
	h.Crash()
	errs = append(errs, h.KillGuards())
	for _, c := range apps {
		c.Kill()
	}
	return errors.Join(append(errs, h.disk.PowerOff())...)
}

// PowerOn boots the host. It does not start the node.
func (h *Host) PowerOn() error { return errors.Join(h.newBoot(), h.disk.PowerOn()) }

// withBootID returns a command line that runs argv with a fake kernel boot ID, in its own mount namespace. The
// boot argument is the path of the file that holds the fake ID.
func withBootID(boot string, argv []string) []string {
	const script = `mount --bind "$0" /proc/sys/kernel/random/boot_id && exec "$@"`
	return append([]string{"unshare", "--mount", "sh", "-c", script, boot}, argv...)
}

// hostDir returns the mount point of a host's disk. The node's log file is outside it.
func hostDir(nodeDir string) string { return filepath.Join(nodeDir, "host") }
