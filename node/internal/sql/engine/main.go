package engine

import (
	"errors"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/node/internal/host/listener"
	"github.com/lsnode/lsnode/node/internal/sql/worker"
)

// ErrNotStarted is returned by Main if the process was not started by a node.
var ErrNotStarted = errors.New("the worker for SQL is started by its node, not by hand")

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
	server := &http.Server{
		Handler: NewServer(), Protocols: new(http.Protocols),
		HTTP2: &http.HTTP2Config{MaxConcurrentStreams: maxRunning + maxWaiting + maxOpen + maxCursors},
		ConnState: func(_ net.Conn, state http.ConnState) {
			if state == http.StateClosed {
				os.Exit(0) // Exiting is safe even during a statement: SQLite recovers as after a crash.
			}
		},
	}
	server.Protocols.SetUnencryptedHTTP2(true)
	node := listener.NewInbox()
	go node.Offer(socket) // Offer blocks until Serve accepts the connection.
	return server.Serve(node)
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
		}
	}
}
