package reaper

import (
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"
)

// The reaper collects a zombie process only after a delay, so that a pending Wait call can collect it first. A
// process group leader gets a longer delay than other zombies, because it may be a child that the node itself
// started.
func TestLook(t *testing.T) {
	for _, leads := range []bool{false, true} {
		cmd := exec.Command("true")
		cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: leads}
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		pid, taken, rounds := cmd.Process.Pid, 0, 0
		seen := map[int]int{}
		for end := time.Now().Add(time.Minute); taken == 0 && time.Now().Before(end); {
			seen = scan(os.Getpid(), seen, func(p int) { taken = p })
			if seen[pid] > 0 || taken != 0 {
				rounds++
			} else {
				time.Sleep(time.Millisecond) // the child has not exited yet
			}
		}
		want := 2
		if leads {
			want = leaderGraceScans + 1
		}
		if taken != pid || rounds != want {
			t.Errorf("leads a group %v: process %d, want %d, taken at look %d, want %d", leads, taken, pid, rounds, want)
		}
		if err := cmd.Wait(); err != nil {
			t.Error(err)
		}
	}
}
