package mux

import "golang.org/x/sys/unix"

// retransmitLinearly makes the kernel repeat a lost packet about every 0.2 s, six times, instead of after 0.2, 0.6 and
// 1.4 s. A second of packet loss would otherwise outlast Raft's timeout. The option applies while fewer than four
// packets are unacknowledged.
//
// The kernel also ignores the option until the congestion control has lowered its slow-start threshold, which BBR does
// not do on a quiet connection. Reno does so at the first loss, and every process may select it.
//
// Errors are ignored, because the connection also works in a sandbox that lacks these options.
func retransmitLinearly(fd int) {
	_ = unix.SetsockoptString(fd, unix.IPPROTO_TCP, unix.TCP_CONGESTION, "reno")
	_ = unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_THIN_LINEAR_TIMEOUTS, 1)
}
