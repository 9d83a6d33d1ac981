// Package ports allocates free local ports for test servers.
package ports

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"sync"

	"golang.org/x/sys/unix"
)

// The constants first and last delimit the ports to choose from. They lie below Linux's ephemeral range, which
// starts at 32768 by default. The kernel could give an ephemeral port to an outgoing connection while a test
// server is down, and the server could then not bind it. They also lie above 10080, the highest of the Fetch
// standard's "bad ports", to which browsers and Node.js's fetch refuse to connect.
const first, last = 10_081, 32_767

// tries is the maximum number of random ports that Free tests.
const tries = 1000

// reserved holds the ports allocated to this process. A port is often unbound for a long time, before its
// server starts or after it is killed, so another test process could pick it. To prevent that, each port is
// reserved by locking one byte of a shared file. The locks are released when the process exits.
var reserved struct {
	sync.Mutex
	file  *os.File // opened on first use
	ports map[int]bool
}

// reserve tries to reserve port for the lifetime of this process. It returns false if this or another
// process has already reserved it.
func reserve(port int) (bool, error) {
	reserved.Lock()
	defer reserved.Unlock()
	if reserved.file == nil {
		path := filepath.Join(os.TempDir(), fmt.Sprintf("lsnode-test-ports-%d", os.Getuid()))
		f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
		if err != nil {
			return false, err
		}
		reserved.file, reserved.ports = f, map[int]bool{}
	}
	if reserved.ports[port] {
		return false, nil
	}
	lock := unix.Flock_t{Type: unix.F_WRLCK, Whence: io.SeekStart, Start: int64(port), Len: 1}
	err := unix.FcntlFlock(reserved.file.Fd(), unix.F_OFD_SETLK, &lock)
	if err == unix.EAGAIN || err == unix.EACCES {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("lock port %d in %s: %w", port, reserved.file.Name(), err)
	}
	reserved.ports[port] = true
	return true, nil
}

// Free returns n ports on 127.0.0.1 that are currently unused for both TCP and UDP. The ports stay reserved
// until this process exits. The reservation also applies to other test processes that have the same user and
// temporary directory.
func Free(n int) (ports []int, err error) {
	for range tries {
		if len(ports) == n {
			return ports, nil
		}
		port := first + rand.IntN(last-first+1)
		acquired, reserveErr := reserve(port)
		if reserveErr != nil {
			return nil, fmt.Errorf("find %d free ports: %w", n, reserveErr)
		}
		if !acquired {
			continue
		}
		if err = checkUnused(port); err == nil {
			ports = append(ports, port)
		}
	}
	return nil, fmt.Errorf("find %d free ports: %w", n, err)
}

// Address returns a loopback address with a port from [Free]. A port that the kernel chose for ":0" is unsuitable
// for a server that starts later, because any outgoing connection can take it first.
func Address() (string, error) {
	free, err := Free(1)
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("127.0.0.1:%d", free[0]), nil
}

// checkUnused returns an error if port cannot be bound for both TCP and UDP.
func checkUnused(port int) error {
	at := fmt.Sprintf("127.0.0.1:%d", port)
	tcp, err := net.Listen("tcp", at)
	if err != nil {
		return err
	}
	defer tcp.Close()
	udp, err := net.ListenPacket("udp", at)
	if err != nil {
		return err
	}
	return udp.Close()
}
