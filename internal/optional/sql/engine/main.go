package engine

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/internal/optional/sql/worker"
	"github.com/lsnode/lsnode/internal/sys/maxprocs"
)

// ErrNotStarted is returned by Main if the process was not started by a node.
var ErrNotStarted = errors.New("the SQL worker is started by the node and cannot be run manually")

// gcPercent is the worker's GOGC value. It is high, so that garbage collections are rare while the heap is
// small. A separate runtime memory limit restrains a large heap.
const gcPercent = 400

// Main is the entry point of the worker process. It serves requests on the inherited socket and exits the
// process when the node closes it.
func Main() error {
	f := os.NewFile(worker.Socket, "node")
	socket, err := net.FileConn(f)
	if err != nil {
		return ErrNotStarted
	}
	_ = f.Close() // FileConn duplicated the descriptor
	lowerPriority()
	limitProcessors()
	debug.SetGCPercent(gcPercent)
	if err := worker.Serve(socket, &handler{server: NewServer()}); !errors.Is(err, io.EOF) && !errors.Is(err, unix.ECONNRESET) &&
		!errors.Is(err, net.ErrClosed) {
		return fmt.Errorf("serve SQL for the node: %w", err)
	}
	os.Exit(0) // Exiting is safe even during a statement: SQLite recovers as after a crash.
	return nil
}

// limitProcessors lowers GOMAXPROCS, because waking a second thread for a short query costs more than the
// query. With at most two cores, GOMAXPROCS is fixed at 1, since the node process needs the other core. With
// more cores, it adapts to the load. Long statements still run in parallel, because a thread inside a cgo call
// releases its Go processor.
func limitProcessors() {
	if runtime.GOMAXPROCS(0) <= 2 {
		runtime.GOMAXPROCS(1)
		return
	}
	go maxprocs.Adapt(context.Background()) // runs until the process exits
}

// lowerPriority makes the kernel favor the node process over this worker process for CPU and memory. A
// starved node could miss its lease renewal and lose the primary role.
func lowerPriority() {
	const nice, score = 5, "500"
	// Best effort: makes the OOM killer prefer this process.
	_ = os.WriteFile("/proc/self/oom_score_adj", []byte(score), 0)
	// Linux sets the priority per thread. Threads created later inherit it.
	threads, _ := filepath.Glob("/proc/self/task/*")
	for _, path := range threads {
		if id, err := strconv.Atoi(filepath.Base(path)); err == nil {
			_ = unix.Setpriority(unix.PRIO_PROCESS, id, nice)
			avoidPreempting(id)
		}
	}
}

// avoidPreempting moves a thread from the default scheduling policy to SCHED_BATCH. The thread gets the same
// share of the CPU, but does not preempt the node or the application when it wakes up. On a busy host, several
// requests then accumulate before the thread runs, and handling them together is cheaper.
func avoidPreempting(thread int) {
	if attr, err := unix.SchedGetAttr(thread, 0); err == nil && attr.Policy == unix.SCHED_NORMAL {
		attr.Policy = unix.SCHED_BATCH
		_ = unix.SchedSetAttr(thread, attr, 0) // The error is ignored because the policy is only an optimization.
	}
}
