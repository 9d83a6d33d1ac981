// Package proclocks reads the kernel's list of file locks.
package proclocks

import (
	"context"
	"io"
	"os"
	"strconv"
	"strings"
)

// Lock is a file lock that a process holds.
type Lock struct {
	Kind  string // such as "POSIX" or "FLOCK"
	PID   int
	Inode uint64 // without the device, whose number can differ from the one that stat reports
	Start int64  // the first locked byte
}

// List returns the locks of all visible processes. It may include locks that were released during the call.
//
// The kernel returns the list in parts of at most a page, and resumes by position. If other locks are released between
// two parts, it skips as many. List therefore combines three readings whose parts end at different positions.
//
// The time for a reading grows with the square of the number of locks, and can reach minutes. Each part also delays every
// other lock on the host, so List stops reading when ctx is done.
func List(ctx context.Context) (map[Lock]bool, error) {
	locks := map[Lock]bool{}
	for _, first := range []int{4096, 2700, 1300} {
		text, err := read(ctx, first)
		if err != nil {
			return nil, err
		}
		for line := range strings.Lines(text) {
			fields := strings.Fields(line) // such as "1: POSIX ADVISORY READ 4711 08:01:1234 128 128"
			if len(fields) < 7 || fields[1] == "->" {
				continue // a request that waits
			}
			l := Lock{Kind: fields[1]}
			l.PID, _ = strconv.Atoi(fields[4])
			l.Inode, _ = strconv.ParseUint(fields[5][strings.LastIndexByte(fields[5], ':')+1:], 10, 64)
			l.Start, _ = strconv.ParseInt(fields[6], 10, 64)
			locks[l] = true
		}
	}
	return locks, nil
}

// read returns the list, whose first part has the given number of bytes.
func read(ctx context.Context, first int) (string, error) {
	f, err := os.Open("/proc/locks")
	if err != nil {
		return "", err
	}
	defer f.Close()
	var text strings.Builder
	parts := io.MultiReader(io.LimitReader(f, int64(first)), f)
	for part := make([]byte, 32<<10); ctx.Err() == nil; {
		n, err := parts.Read(part)
		text.Write(part[:n])
		if err == io.EOF {
			return text.String(), nil
		}
		if err != nil {
			return "", err
		}
	}
	return "", ctx.Err()
}
