// Package oomscore keeps the node's protection from the kernel's out-of-memory killer from spreading to the user's
// programs. With that protection, a program that leaks memory would get the host's other processes killed first.
package oomscore

import (
	"bytes"
	"fmt"
	"os"
)

// Reset removes the protection that a new child process has inherited from a systemd service. It leaves a container's
// score alone, because that is meant for all of its processes. It ignores errors, since the child can run either way.
func Reset(pid int) {
	if os.Getenv("INVOCATION_ID") != "" {
		reset(fmt.Sprintf("/proc/%d/oom_score_adj", pid))
	}
}

func reset(path string) {
	if score, _ := os.ReadFile(path); bytes.HasPrefix(score, []byte("-")) {
		_ = os.WriteFile(path, []byte("0"), 0)
	}
}
