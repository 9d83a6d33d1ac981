package space

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	zfsMagic        = 0x2fc12fc1
	fsCompressed    = 0x4        // FS_COMPR_FL, set by "chattr +c"
	btrfsInoLookup  = 0xd0009412 // BTRFS_IOC_INO_LOOKUP
	btrfsInfo       = 0x8400941f // BTRFS_IOC_FS_INFO
	subvolumeObject = 256        // the inode of a subvolume's root, which any user may look up
)

// Compresses reports whether files in dir may take less space than their size. ZFS compresses by default.
func Compresses(dir string) bool {
	var st unix.Statfs_t
	if unix.Statfs(dir, &st) != nil || uint32(st.Type) != unix.BTRFS_SUPER_MAGIC {
		return uint32(st.Type) == zfsMagic
	}
	f, err := os.Open(dir)
	if err != nil {
		return false
	}
	defer f.Close()
	if flags, _ := unix.IoctlGetUint32(int(f.Fd()), unix.FS_IOC_GETFLAGS); flags&fsCompressed != 0 {
		return true
	}
	var mount unix.Statx_t
	if unix.Statx(int(f.Fd()), "", unix.AT_EMPTY_PATH, unix.STATX_MNT_ID, &mount) != nil {
		return false
	}
	mounts, _ := os.ReadFile("/proc/self/mountinfo")
	return slices.ContainsFunc(strings.Split(string(mounts), "\n"), func(line string) bool {
		return strings.HasPrefix(line, fmt.Sprint(mount.Mnt_id, " ")) && strings.Contains(line, ",compress")
	})
}

// quotaLeft returns the bytes that the Btrfs quota of dir's subvolume still allows, which statfs does not report. It
// returns false if there is no such quota. Deleted files count until Btrfs commits, typically for up to 30 s.
func quotaLeft(dir string) (left int64, limited bool) {
	var st unix.Statfs_t
	if unix.Statfs(dir, &st) != nil || uint32(st.Type) != unix.BTRFS_SUPER_MAGIC {
		return 0, false
	}
	f, err := os.Open(dir)
	if err != nil {
		return 0, false
	}
	defer f.Close()
	lookup := [512]uint64{1: subvolumeObject} // The kernel sets the first word to the subvolume's ID.
	var info [1024]byte
	_, _, errLookup := unix.Syscall(unix.SYS_IOCTL, f.Fd(), btrfsInoLookup, uintptr(unsafe.Pointer(&lookup)))
	_, _, errInfo := unix.Syscall(unix.SYS_IOCTL, f.Fd(), btrfsInfo, uintptr(unsafe.Pointer(&info)))
	if errLookup != 0 || errInfo != 0 {
		return 0, false
	}
	id := info[16:32]
	group := fmt.Sprintf("/sys/fs/btrfs/%x-%x-%x-%x-%x/qgroups/0_%d/", id[:4], id[4:6], id[6:8], id[8:10], id[10:], lookup[0])
	value := func(name string) int64 {
		text, _ := os.ReadFile(group + name)
		n, _ := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64)
		return n
	}
	for _, kind := range []string{"referenced", "exclusive"} {
		if limit := value("max_" + kind); limit > 0 {
			if room := max(limit-value(kind)-value("rsv_data"), 0); !limited || room < left {
				left, limited = room, true
			}
		}
	}
	return left, limited
}
