package fileaccess

import (
	"os"

	"golang.org/x/sys/unix"
)

// CanGiveAway reports whether this process is root, and could still use a file after giving it to another user. A
// container may leave root the capability to change owners, but not those to write such a file or set its mode.
func CanGiveAway() bool {
	const needed = 1<<unix.CAP_DAC_OVERRIDE | 1<<unix.CAP_FOWNER
	var caps [2]unix.CapUserData
	err := unix.Capget(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &caps[0])
	return os.Geteuid() == 0 && err == nil && caps[0].Effective&needed == needed
}
