package extension

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/lsnode/lsnode/internal/core/httpapi"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/walstream"
	"golang.org/x/sync/semaphore"
	"golang.org/x/sys/unix"
)

// Node is the part of the node that a [Server] uses. It must be safe for concurrent use.
type Node interface {
	// These three methods give access to the node's progress:
	//   - Status returns the node's status.
	//   - Archived blocks until the archive has the database's commits.
	//   - Wait blocks until local readers see the given position.
	Status(ctx context.Context) api.Status
	Archived(ctx context.Context, db string) error
	Wait(ctx context.Context, db string, pos walstream.Position) error
	// Confirm blocks until the local commits made before the call are durable on a quorum, and returns a
	// bookmark that identifies the last of them. It retries transient failures until ctx is canceled. After an
	// error, the commits may or may not survive.
	//
	// The caller must read [dbfile.Clock] before it commits, and pass that time as the last argument. Confirm
	// fails if it cannot rule out that a later failover lost the commits.
	Confirm(ctx context.Context, db string, begun int64) (bookmark string, err error)
	// The Committed method returns a position at or after the newest commit that local readers could see before
	// the call. It fails if the database is unknown. On the primary, it also fails if the latest commits cannot
	// be read from the WAL.
	Committed(ctx context.Context, db string) (walstream.Position, error)
	// SQL runs a client's SQL request on the local replica or on the primary.
	SQL(ctx context.Context, q httpapi.SQLRequest) (httpapi.SQLAnswer, error)
}

// ErrUnknowable means that the node cannot tell whether a write took effect, and that asking again does not
// help. For example, the node lost the primary role before the write was known to be replicated.
var ErrUnknowable = errors.New("this node cannot determine whether the commit survived")

const (
	// suffix is appended to a database's path to form its socket's path.
	suffix = "-lsnode"
	// maxLine limits a request or response line. It must match LINE_MAX_BYTES in node.h.
	maxLine = 1024
	// maxConnections limits how many application connections a node serves concurrently, to leave file
	// descriptors for the transaction log. Any further connection gets an error for its first request and is
	// then closed.
	maxConnections = 2048
	// ioTimeout limits how long a client may take to read a response or to send an SQL statement. It also
	// limits the wait for the first request on a connection in excess of maxConnections. The server answers
	// that request with an error.
	ioTimeout = 10 * time.Second
	// maxTimeout is the longest timeout that a request may specify.
	maxTimeout = time.Hour
)

// SocketPath returns the path of the socket for a database file.
func SocketPath(database string) string { return database + suffix }

// Server handles requests from lsnode.so, the SQLite extension that applications load, for one database. Call
// Serve at most once.
type Server struct {
	node     Node
	database string
	limiter  *ConnLimiter
	path     string // Path of the database file.
	listener *net.UnixListener
}

// ConnLimiter limits how many application connections a node's [Server] instances serve in total.
type ConnLimiter struct {
	slots     chan struct{}
	execBytes *semaphore.Weighted // limits the total size of the large exec requests in progress
}

// NewConnLimiter returns a limiter that admits maxConnections connections.
func NewConnLimiter() *ConnLimiter {
	return &ConnLimiter{slots: make(chan struct{}, maxConnections), execBytes: semaphore.NewWeighted(2 * maxExec)}
}

// Listen creates the socket next to the database file at path, replacing any left by an earlier run.
func Listen(node Node, database, path string, limiter *ConnLimiter) (*Server, error) {
	s := &Server{node: node, database: database, limiter: limiter, path: path}
	if err := s.listen(); err != nil {
		return nil, fmt.Errorf("listen for applications at %s: %w", SocketPath(path), err)
	}
	return s, nil
}

// listen creates the database's socket, replacing any old one atomically. If the socket were briefly missing,
// lsnode.so would treat the database as unreplicated and let commits return without waiting for a quorum.
//
// The socket is bound through /proc/self/fd, because socket addresses are limited in length.
func (s *Server) listen() error {
	at := SocketPath(s.path)
	if is, err := os.Lstat(at); err == nil && is.Mode().Type() != fs.ModeSocket {
		return errors.New("the path is occupied by a file that lsnode did not create; move it away")
	}
	dir, err := os.OpenFile(filepath.Dir(at), unix.O_PATH|unix.O_DIRECTORY, 0)
	if err != nil {
		return err
	}
	defer dir.Close() // The directory was opened with O_PATH, so a Close error is irrelevant.
	fresh := fmt.Sprintf("/proc/self/fd/%d/.lsnode-%d-%s", dir.Fd(), os.Getpid(), s.database)
	if err := os.Remove(fresh); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: fresh, Net: "unix"})
	if err != nil {
		return err
	}
	l.SetUnlinkOnClose(false)
	_, err = s.syncPermissions(fresh)
	if err := errors.Join(err, os.Rename(fresh, at)); err != nil {
		return errors.Join(err, l.Close(), os.Remove(fresh))
	}
	s.listener = l
	return nil
}

// SyncPermissions makes the socket accessible to the users who can read the database file. It copies the
// file's read permissions and, if permitted, its owner. It reports whether the database file exists; if not,
// it leaves the socket unchanged.
func (s *Server) SyncPermissions() (exists bool, err error) {
	return s.syncPermissions(SocketPath(s.path))
}

func (s *Server) syncPermissions(socket string) (exists bool, err error) {
	var file, own unix.Stat_t
	if err := unix.Stat(s.path, &file); err != nil {
		return false, nil // the file may appear later
	}
	if err := unix.Lstat(socket, &own); err != nil {
		return true, err
	}
	if file.Uid != own.Uid || file.Gid != own.Gid {
		if err := os.Lchown(socket, int(file.Uid), int(file.Gid)); err != nil && !errors.Is(err, fs.ErrPermission) {
			return true, err
		}
	}
	readers := file.Mode & 0o444
	// Connecting to a socket requires write permission, so add it for every reader of the file.
	if mode := readers | readers>>1; mode != own.Mode&0o777 {
		return true, os.Chmod(socket, fs.FileMode(mode))
	}
	return true, nil
}

// Remove deletes the socket, which signals that the database is no longer replicated.
func (s *Server) Remove() error { return Remove(s.path) }

// Remove deletes the socket of a database file, if it exists.
func Remove(database string) error {
	at := SocketPath(database)
	if is, err := os.Lstat(at); err != nil || is.Mode().Type() != fs.ModeSocket {
		return nil // no such file
	}
	return os.Remove(at)
}

// Serve accepts connections until ctx is canceled, and returns once all their handlers have finished.
func (s *Server) Serve(ctx context.Context) error {
	var all sync.WaitGroup
	defer all.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(ctx, func() { _ = s.listener.Close() })()
	for {
		conn, err := s.listener.Accept()
		if ctx.Err() != nil {
			return nil
		}
		if errors.Is(err, net.ErrClosed) {
			return err
		}
		if err != nil { // probably out of file descriptors; retry when some have been closed
			backoff.Sleep(ctx, 100*time.Millisecond)
			continue
		}
		all.Go(func() { s.serveConn(ctx, conn) })
	}
}

// serveConn handles the requests on one connection.
func (s *Server) serveConn(ctx context.Context, conn net.Conn) {
	defer conn.Close() // Nothing more will be sent, so a Close error is irrelevant.
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	full := false
	select {
	case s.limiter.slots <- struct{}{}:
		defer func() { <-s.limiter.slots }()
	default:
		full = true
		// There are too many connections. The client is told so in response to its first request, so limit the
		// wait for that request.
		if err := conn.SetReadDeadline(time.Now().Add(ioTimeout)); err != nil {
			return
		}
	}
	in := bufio.NewReaderSize(conn, maxLine)
	for {
		line, err := in.ReadSlice('\n')
		if err != nil {
			return // the client disconnected or sent an overlong line
		}
		text, value, err := "", "",
			fmt.Errorf("too many application connections to this node (limit %d)", maxConnections)
		if request := string(line); !full && strings.HasPrefix(request, "exec ") {
			if value, err = s.exec(ctx, conn, in, request); errors.Is(err, errGarbled) {
				return
			}
			text = strconv.Itoa(len(value))
		} else if !full {
			text, err = s.handle(ctx, request)
		}
		if err := conn.SetWriteDeadline(time.Now().Add(ioTimeout)); err != nil {
			return
		}
		if _, err := io.WriteString(conn, formatResponse(text, err)+value); err != nil || full {
			return
		}
	}
}

// formatResponse returns a response line. Its first character is "+" for success, "-" for an error, or "!" if
// the node cannot tell whether a write took effect.
func formatResponse(text string, err error) string {
	sign := "+"
	if err != nil {
		sign, text = "-", strings.Join(strings.Fields(err.Error()), " ")
	}
	if errors.Is(err, ErrUnknowable) {
		sign = "!"
	}
	return sign + text[:min(len(text), maxLine-2)] + "\n"
}

// parseRequest splits a request line into its words and its trailing timeout.
func parseRequest(line string) (words []string, timeout time.Duration, err error) {
	words = strings.Fields(line)
	if len(words) < 2 {
		return nil, 0, fmt.Errorf("request %q: expected WORDS MILLISECONDS", line)
	}
	ms, err := strconv.Atoi(words[len(words)-1])
	timeout = time.Duration(ms) * time.Millisecond
	if err != nil || ms < 0 || timeout > maxTimeout {
		return nil, 0, fmt.Errorf("request %q: the last field must be a timeout in milliseconds, at most one hour", line)
	}
	return words[:len(words)-1], timeout, nil
}

// handle executes any request other than exec and returns the response text.
func (s *Server) handle(ctx context.Context, line string) (string, error) {
	words, timeout, err := parseRequest(line)
	if err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	switch {
	case words[0] == "sync" && len(words) == 3:
		return s.sync(ctx, words[1], words[2])
	case words[0] == "wait" && len(words) == 2:
		return s.wait(ctx, words[1])
	case words[0] == "bookmark":
		pos, err := s.node.Committed(ctx, s.database)
		return pos.Bookmark(), err
	case words[0] == "role":
		return string(s.node.Status(ctx).Role), nil
	case words[0] == "primary":
		return s.node.Status(ctx).Primary, nil
	}
	return "", fmt.Errorf("unknown request %q; the node and the extension are from different versions of lsnode", line)
}

func (s *Server) sync(ctx context.Context, where, since string) (string, error) {
	begun, err := strconv.ParseInt(since, 10, 64)
	if err != nil || where != "majority" && where != "archive" {
		return "", fmt.Errorf("sync %s %s: expected majority or archive, and a start time", where, since)
	}
	bookmark, err := s.node.Confirm(ctx, s.database, begun)
	if err == nil && where == "archive" {
		err = s.node.Archived(ctx, s.database)
	}
	return bookmark, err
}

func (s *Server) wait(ctx context.Context, bookmark string) (string, error) {
	pos, err := walstream.ParseBookmark(bookmark)
	if err != nil {
		return "", fmt.Errorf("bookmark: %w", err)
	}
	if err := s.node.Wait(ctx, s.database, pos); err != nil {
		return "", fmt.Errorf("wait for transaction %s of %s: %w", pos.TXID, s.database, err)
	}
	return bookmark, nil
}
