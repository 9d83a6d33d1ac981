// Package rawio reads and writes sockets without notifying the Go scheduler of each system call.
//
// Package net treats every read and write as a call that may block. Such a call wakes the runtime's monitor
// thread, which then polls every 20 µs and hands the caller's processor to another thread if the call is still
// running. In a server that handles many small requests, this costs more than a tenth of the CPU time. The
// sockets of package net are non-blocking, so a small read or write returns quickly and needs no monitoring.
// Large buffers are left to package net.
//
// Waiting, deadlines and Close still go through the runtime's network poller, and behave as in package net.
package rawio

import "net"

// Listener returns a listener that passes each connection of ln through [Wrap].
func Listener(ln net.Listener) net.Listener { return listener{ln} }

type listener struct{ net.Listener }

// Accept implements [net.Listener].
func (l listener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return Wrap(c), nil
}
