package systemd

import (
	"fmt"
	"net"
	"os"
	"sync"
	"time"
)

// Notifier is the address of systemd's notification socket. It is empty if the service manager offers none.
type Notifier string

// OwnNotifier returns the notifier of this process. Call it before starting a child process. If the unit sets
// NOTIFY_ACCESS=main, children do not inherit the address, because systemd logs a warning for each of their messages.
var OwnNotifier = sync.OnceValue(func() Notifier {
	address := os.Getenv("NOTIFY_SOCKET")
	if os.Getenv("NOTIFY_ACCESS") == "main" {
		_ = os.Unsetenv("NOTIFY_SOCKET") // the name is valid
	}
	return Notifier(address)
})

// ExtendTimeout asks systemd not to kill this stopping service within the given time from now. It reports whether the
// request was sent.
func (n Notifier) ExtendTimeout(by time.Duration) bool {
	if n == "" {
		return false
	}
	conn, err := net.Dial("unixgram", string(n))
	if err != nil {
		return false
	}
	defer conn.Close()
	if err = conn.SetWriteDeadline(time.Now().Add(time.Second)); err == nil {
		_, err = fmt.Fprintf(conn, "EXTEND_TIMEOUT_USEC=%d", by.Microseconds())
	}
	return err == nil
}
