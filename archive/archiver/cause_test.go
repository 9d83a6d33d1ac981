package archiver

import (
	"errors"
	"fmt"
	"net"
	"syscall"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/store"
)

func TestOutageIsReportedOnceForAllJobs(t *testing.T) {
	for _, cause := range []error{store.ErrOutage, &store.BusyError{Err: errTest}, &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}} {
		now := time.Now()
		s := newPlanner(expiryPolicy(time.Hour), Report{}, now)
		compaction, sweep := fmt.Errorf("compact: %w", cause), fmt.Errorf("list: %w", cause)
		s.failed(laneMaintenance, jobCompact, compaction, now)
		s.failed(laneMaintenance, jobSweep, sweep, now)
		if err := s.err(); errors.Is(err, compaction) == errors.Is(err, sweep) {
			t.Errorf("got %q, want one of the errors", err)
		}
		s.failed(laneMaintenance, jobSweep, store.ErrDamaged, now)
		if err := s.err(); !errors.Is(err, compaction) || !errors.Is(err, store.ErrDamaged) {
			t.Errorf("got %q, want both causes", err)
		}
	}
}
