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

// ErrNotStarted says that this process was started by no node.
var ErrNotStarted = errors.New("the worker for SQL is started by its node, not by hand")

// Main is the whole of a worker's life. It ends the process when the node has gone.
func Main() error {
	f := os.NewFile(worker.Socket, "node")
	socket, err := net.FileConn(f)
	if err != nil {
		return ErrNotStarted
	}
	_ = f.Close() // the connection has a descriptor of its own
	giveWay()
	server := &http.Server{
		Handler: NewServer(), Protocols: new(http.Protocols),
		HTTP2: &http.HTTP2Config{MaxConcurrentStreams: atOnce + mayWait + maxOpen + maxCursors},
		ConnState: func(_ net.Conn, state http.ConnState) {
			if state == http.StateClosed {
				os.Exit(0) // whatever runs: SQLite takes it as any other death
			}
		},
	}
	server.Protocols.SetUnencryptedHTTP2(true)
	node := listener.NewInbox()
	go node.Offer(socket) // Serve takes it
	return server.Serve(node)
}

// giveWay lets the system take processor time and memory from here before it does so elsewhere: the node
// has a lease to renew.
func giveWay() {
	const nice, score = 5, "500"
	_ = os.WriteFile("/proc/self/oom_score_adj", []byte(score), 0) // where that is permitted
	threads, _ := filepath.Glob("/proc/self/task/*")               // those that come later take after them
	for _, path := range threads {
		if id, err := strconv.Atoi(filepath.Base(path)); err == nil {
			_ = unix.Setpriority(unix.PRIO_PROCESS, id, nice)
		}
	}
}
