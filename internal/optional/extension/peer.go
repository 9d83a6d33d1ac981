package extension

import (
	"net"
	"slices"
	"unsafe"

	"golang.org/x/sys/unix"
)

// mayWrite reports whether the process at the other end of conn may write the file at path, judging by the
// file's owner and mode bits. Root may write any existing file.
func mayWrite(conn net.Conn, path string) bool {
	socket, ok := conn.(*net.UnixConn)
	if !ok {
		return false
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return false
	}
	var (
		file   unix.Stat_t
		user   *unix.Ucred
		groups []uint32
	)
	if err := unix.Stat(path, &file); err != nil {
		return false
	}
	if raw.Control(func(fd uintptr) {
		user, err = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED)
		groups = peerGroups(fd)
	}) != nil || err != nil {
		return false
	}
	switch {
	case user.Uid == 0:
		return true
	case user.Uid == file.Uid:
		return file.Mode&0o200 != 0
	case user.Gid == file.Gid || slices.Contains(groups, file.Gid):
		return file.Mode&0o020 != 0
	}
	return file.Mode&0o002 != 0
}

// peerGroups returns the supplementary groups of the socket's peer.
func peerGroups(fd uintptr) []uint32 {
	groups := make([]uint32, 1<<16) // Linux's NGROUPS_MAX
	size := uint32(len(groups) * 4)
	_, _, errno := unix.Syscall6(unix.SYS_GETSOCKOPT, fd, unix.SOL_SOCKET, unix.SO_PEERGROUPS,
		uintptr(unsafe.Pointer(&groups[0])), uintptr(unsafe.Pointer(&size)), 0)
	if errno != 0 {
		return nil
	}
	return groups[:size/4]
}
