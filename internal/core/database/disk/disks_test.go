package disk

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

// While a disk probe hangs, the Err method keeps returning the previous probe's result. After hangTimeout, it
// returns a timeout error instead. When the hung probe finally completes, Err returns that probe's result.
func TestHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		answers := make(chan error, 1)
		d := New(func() []string { return []string{"/"} })
		d.check = func(string, bool) error { return <-answers }
		d.writes = func(fileSystem) string { return "1" }
		want := func(what, text string) {
			t.Helper()
			if err := d.Probe(); (err == nil) != (text == "") || err != nil && !strings.Contains(err.Error(), text) {
				t.Errorf("%s: %v", what, err)
			}
		}
		answers <- nil
		want("at first", "")
		want("it takes a moment", "")
		time.Sleep(hangTimeout)
		want("it hangs", "the disk has not responded for 10s")
		answers <- unix.EIO
		synctest.Wait()
		if err := d.Err(); !errors.Is(err, unix.EIO) {
			t.Errorf("it has answered: %v", err)
		}
		want("it takes a moment again", "input/output error")
		answers <- nil
		synctest.Wait()
		if err := d.Err(); err != nil {
			t.Errorf("it is well again: %v", err)
		}
	})
}

// Status lists each file system once, with its correct size. A read-only remount is detected, and so is the
// recovery.
func TestReadOnly(t *testing.T) {
	dir := t.TempDir()
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "size=4m"); err != nil {
		testenv.Missing(t, testenv.Root, "mount a small file system: %v", err)
	}
	t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
	below := filepath.Join(dir, "below")
	if err := os.Mkdir(below, 0o700); err != nil {
		t.Fatal(err)
	}
	d := New(func() []string { return []string{"/", dir, below, filepath.Join(dir, "none")} })
	for _, readOnly := range []bool{false, true, false} {
		flags := uintptr(unix.MS_REMOUNT)
		if readOnly {
			flags |= unix.MS_RDONLY
		}
		if err := unix.Mount("tmpfs", dir, "tmpfs", flags, ""); err != nil {
			t.Fatal(err)
		}
		d.measure(time.Minute)
		for _, p := range d.startProbes() {
			<-p.done
		}
		if err := d.Err(); errors.Is(err, unix.EROFS) != readOnly {
			t.Errorf("read-only %t: %v", readOnly, err)
		}
		all := d.Status()
		if len(all) != 2 || all[1].Path != dir || all[1].SizeBytes != 4<<20 || (all[1].Error != "") != readOnly || all[0].Error != "" {
			t.Errorf("read-only %t: %+v", readOnly, all)
		}
	}
}

// Full reports whether a file system is currently full. If the measurement hangs, it returns the previous
// result.
func TestFull(t *testing.T) {
	dir := t.TempDir()
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "size=4m"); err != nil {
		testenv.Missing(t, testenv.Root, "mount a small file system: %v", err)
	}
	t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
	// The disk space check has a timeout. Use a fake clock, which stands still during system calls, so that a
	// slow test machine does not trigger the timeout.
	synctest.Test(t, func(t *testing.T) {
		responds := make(chan struct{}, 1)
		d := New(func() []string { <-responds; return []string{"/", dir} })
		for _, used := range []int{0, 4 << 20, 0, 4 << 20} {
			if err := os.WriteFile(filepath.Join(dir, "filler"), make([]byte, used), 0o600); err != nil {
				t.Fatal(err)
			}
			responds <- struct{}{}
			if got := d.Full(); got != (used > 0) {
				t.Errorf("with %d bytes used: full is %t", used, got)
			}
		}
		if !d.Full() {
			t.Error("a hanging measurement does not return the previous result")
		}
		close(responds)
	})
}

// After XFS has shut down, even stat fails on its directories. The disk is reported as unwritable.
func TestShutDown(t *testing.T) {
	testenv.Extended(t, "mounts a file system")
	image, dir := filepath.Join(t.TempDir(), "image"), t.TempDir()
	const script = `truncate -s 300M "$1" && mkfs.xfs -q "$1" && mount -o loop "$1" "$2"`
	if out, err := exec.Command("sh", "-c", script, "sh", image, dir).CombinedOutput(); err != nil {
		t.Skipf("mount an XFS image: %v: %s", err, out)
	}
	t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
	f, err := os.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	var fs unix.Statfs_t
	if err := unix.Fstatfs(int(f.Fd()), &fs); err != nil || fs.Type != unix.XFS_SUPER_MAGIC {
		t.Fatalf("the image is not mounted: %v", err)
	}
	const goingDown, noLogFlush = 0x8004587d, 2 // XFS_IOC_GOINGDOWN and its flag
	if err := unix.IoctlSetPointerInt(int(f.Fd()), goingDown, noLogFlush); err != nil {
		t.Fatal(err)
	}
	d := New(func() []string { return []string{dir} })
	d.measure(time.Minute)
	for _, p := range d.startProbes() {
		<-p.done
	}
	if err := d.Err(); !errors.Is(err, unix.EIO) {
		t.Errorf("got %v, want an I/O error", err)
	}
}

// A stat that hangs is reported like a probe that hangs, and blocks no caller.
func TestStatHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, responds := t.TempDir(), make(chan struct{}, 1)
		d := New(func() []string { return []string{dir} })
		d.stat = func(dir string, st *unix.Stat_t) error { <-responds; return unix.Stat(dir, st) }
		responds <- struct{}{}
		if err := errors.Join(d.Probe(), d.Probe()); err != nil {
			t.Fatalf("before the timeout: %v", err)
		}
		time.Sleep(hangTimeout)
		if err := d.Probe(); err == nil || !strings.Contains(err.Error(), dir+": the disk has not responded") {
			t.Errorf("after the timeout: %v", err)
		}
		if all := d.Status(); len(all) != 1 || all[0].SizeBytes == 0 || all[0].Error == "" {
			t.Errorf("the status is %+v", all)
		}
		close(responds)
		synctest.Wait()
		if err := d.Probe(); err != nil {
			t.Errorf("after the response: %v", err)
		}
	})
}

func TestStatusRequestsShareSurveyOfManyDirectories(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		surveys := 0
		d := New(func() []string { surveys++; return slices.Repeat([]string{"/"}, manyDirs+1) })
		for want := 1; want <= 2; want++ {
			for range 10 {
				if all := d.Status(); len(all) != 1 || surveys != want {
					t.Fatalf("%d surveys, want %d: %+v", surveys, want, all)
				}
			}
			time.Sleep(ProbeInterval)
		}
	})
}
