//go:build !linux

package maxprocs

import "time"

// cpuTime returns 0. Only a node measures its CPU time, and nodes run only on Linux.
func cpuTime() time.Duration { return 0 }
