package sftp

import (
	"context"
	"fmt"
	"net"
	"testing"
)

// One caller's expired deadline is no reason to close the shared connection. A network timeout is.
func TestDeadlineIsNotConnLoss(t *testing.T) {
	if isConnLost(fmt.Errorf("lock: %w", context.DeadlineExceeded)) {
		t.Error("a caller's deadline counts as a lost connection")
	}
	if !isConnLost(&net.OpError{Op: "dial", Err: context.DeadlineExceeded}) {
		t.Error("a dial timeout does not count as a lost connection")
	}
}
