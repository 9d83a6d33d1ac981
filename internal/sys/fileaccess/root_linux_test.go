package fileaccess

import (
	"path/filepath"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"
)

func TestRootWithoutCapabilitiesKeepsItsFiles(t *testing.T) {
	for name, dropped := range map[string]int{"FOWNER": unix.CAP_FOWNER, "DAC_OVERRIDE": unix.CAP_DAC_OVERRIDE} {
		t.Run(name, func(t *testing.T) {
			runtime.LockOSThread() // capabilities belong to the thread, which exits with the test
			header, caps := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, [2]unix.CapUserData{}
			if err := unix.Capget(&header, &caps[0]); err != nil {
				t.Fatal(err)
			}
			caps[0].Effective &^= 1 << dropped
			if err := unix.Capset(&header, &caps[0]); err != nil {
				t.Fatal(err)
			}
			if m, err := Model(filepath.Join(t.TempDir(), "app.db"), 0, DefaultMode); err != nil || m.Sys() != nil {
				t.Errorf("the file gets its directory's owner (error: %v)", err)
			}
		})
	}
}
