//go:build linux

package inotify

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

func TestDrainDeliversMoreEventsThanTheBufferHolds(t *testing.T) {
	dir := t.TempDir()
	fd, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(fd)
	watch, err := unix.InotifyAddWatch(fd, dir, unix.IN_CREATE)
	if err != nil {
		t.Fatal(err)
	}
	var got, want []string
	for _, length := range []int{1, 255, 254, 15, 16, 253, 17} {
		name := strings.Repeat("x", length)
		want = append(want, name)
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for range 2 { // the second call finds an empty queue
		err := Drain(fd, make([]byte, 2*maxEventSize), func(wd int32, mask uint32, name string) {
			if int(wd) == watch && mask == unix.IN_CREATE {
				got = append(got, name)
			}
		})
		if err != nil || !slices.Equal(got, want) {
			t.Fatalf("got %q, %v; want %q", got, err, want)
		}
	}
}
