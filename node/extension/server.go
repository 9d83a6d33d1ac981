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

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/internal/host/backoff"
	"github.com/lsnode/lsnode/walstream"
	"golang.org/x/sys/unix"
)

// Node is what a [Server] asks. Its methods may be called at once.
type Node interface {
	// Status, Archived and Wait are those of [api.Backend] and [api.ArchiveSyncer].
	Status(ctx context.Context) api.Status
	Archived(ctx context.Context, db string) error
	Wait(ctx context.Context, db string, pos walstream.Position) error
	// Confirm returns once everything that an application has committed here since begun,
	// by [local.Clock], is durable on a majority, with the bookmark of that. It tries
	// again what can pass until ctx ends. An error says that the commits may survive or not.
	Confirm(ctx context.Context, db string, begun int64) (bookmark string, err error)
	// Committed returns where the database stands here with everything that was
	// committed before the call. Errors: ErrUnknownDatabase, ErrNotServed, ctx's.
	Committed(ctx context.Context, db string) (walstream.Position, error)
	// SQL is Do of [api.SQL].
	SQL(ctx context.Context, q api.SQLRequest) (api.SQLAnswer, error)
}

// ErrUnknowable says that a node can't tell, now or later, whether a commit has survived.
var ErrUnknowable = errors.New("whether the commit has survived is not known here")

const (
	// suffix makes a socket's name of a database's.
	suffix = "-lsnode"
	// maxLine bounds a question and an answer, as LINE_MAX_BYTES does there.
	maxLine = 1024
	// maxConnections is how many of applications' connections a node answers at a time.
	// Each takes a file descriptor, which a node needs for its log too.
	maxConnections = 2048
	// answerTimeout is how long who asks may take to read the answer.
	answerTimeout = 10 * time.Second
	// maxTimeout bounds what a question may take.
	maxTimeout = time.Hour
)

// SocketPath returns where the node of a database's file listens.
func SocketPath(database string) string { return database + suffix }

// Server answers for one database. Serve may be called once.
type Server struct {
	node     Node
	database string
	room     *Room
	path     string // of the database's file
	listener *net.UnixListener
}

// Room is how many connections a node's servers may have together.
type Room struct{ taken chan struct{} }

// NewRoom returns the room of one node.
func NewRoom() *Room { return &Room{taken: make(chan struct{}, maxConnections)} }

// Listen makes the socket beside a database's file, in place of the one of an earlier
// life.
func Listen(node Node, database, path string, room *Room) (*Server, error) {
	s := &Server{node: node, database: database, room: room, path: path}
	if err := s.listen(); err != nil {
		return nil, fmt.Errorf("listen for applications at %s: %w", SocketPath(path), err)
	}
	return s, nil
}

// listen goes through an open directory, since a socket's address is short. The new socket takes
// the place of the old one at once: where there is none a commit is not waited for.
func (s *Server) listen() error {
	at := SocketPath(s.path)
	if is, err := os.Lstat(at); err == nil && is.Mode().Type() != fs.ModeSocket {
		return errors.New("there is a file that lsnode has not made: move it")
	}
	dir, err := os.OpenFile(filepath.Dir(at), unix.O_PATH|unix.O_DIRECTORY, 0)
	if err != nil {
		return err
	}
	defer dir.Close() // nothing was written through it
	fresh := fmt.Sprintf("/proc/self/fd/%d/.lsnode-%d-%s", dir.Fd(), os.Getpid(), s.database)
	if err := os.Remove(fresh); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: fresh, Net: "unix"})
	if err != nil {
		return err
	}
	l.SetUnlinkOnClose(false)
	_, err = s.permit(fresh)
	if err := errors.Join(err, os.Rename(fresh, at)); err != nil {
		return errors.Join(err, l.Close(), os.Remove(fresh))
	}
	s.listener = l
	return nil
}

// Permit lets those use the socket who may read the database's file, as it is now. Until
// there is one nobody but this user may.
func (s *Server) Permit() (there bool, err error) { return s.permit(SocketPath(s.path)) }

func (s *Server) permit(socket string) (there bool, err error) {
	var file, own unix.Stat_t
	if err := unix.Stat(s.path, &file); err != nil {
		return false, nil //nolint:nilerr // it may come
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
	if mode := readers | readers>>1; mode != own.Mode&0o777 { // who connects writes
		return true, os.Chmod(socket, fs.FileMode(mode))
	}
	return true, nil
}

// Remove takes the socket away: the database is nobody's any more.
func (s *Server) Remove() error { return Remove(s.path) }

// Remove takes the socket beside a database's file away, if there is one.
func Remove(database string) error {
	at := SocketPath(database)
	if is, err := os.Lstat(at); err != nil || is.Mode().Type() != fs.ModeSocket {
		return nil //nolint:nilerr // there is none
	}
	return os.Remove(at)
}

// Serve answers until ctx ends, and returns when nobody is answered any more.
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
		if err != nil { // no file descriptor is left: others are closed in time
			backoff.Sleep(ctx, 100*time.Millisecond)
			continue
		}
		all.Go(func() { s.talk(ctx, conn) })
	}
}

// talk answers one connection's questions.
func (s *Server) talk(ctx context.Context, conn net.Conn) {
	defer conn.Close() // nothing is under way
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	full := false
	select {
	case s.room.taken <- struct{}{}:
		defer func() { <-s.room.taken }()
	default:
		full = true
	}
	in := bufio.NewReaderSize(conn, maxLine)
	for {
		line, err := in.ReadSlice('\n')
		if err != nil {
			return // it has gone, or talks something else
		}
		text, value, err := "", "",
			fmt.Errorf("%d connections of applications are open already, which is as many as a node answers", maxConnections)
		if question := string(line); !full && strings.HasPrefix(question, "exec ") {
			if value, err = s.exec(ctx, conn, in, question); errors.Is(err, errGarbled) {
				return
			}
			text = strconv.Itoa(len(value))
		} else if !full {
			text, err = s.answer(ctx, question)
		}
		if err := conn.SetWriteDeadline(time.Now().Add(answerTimeout)); err != nil {
			return
		}
		if _, err := io.WriteString(conn, lineOf(text, err)+value); err != nil || full {
			return
		}
	}
}

// lineOf returns an answer as it is sent.
func lineOf(text string, err error) string {
	sign := "+"
	if err != nil {
		sign, text = "-", strings.Join(strings.Fields(err.Error()), " ")
	}
	if errors.Is(err, ErrUnknowable) {
		sign = "!"
	}
	return sign + text[:min(len(text), maxLine-2)] + "\n"
}

// wordsOf returns a question without the time that the answer may take, and that.
func wordsOf(line string) (words []string, timeout time.Duration, err error) {
	words = strings.Fields(line)
	if len(words) < 2 {
		return nil, 0, fmt.Errorf("question %q: want WORDS MILLISECONDS", line)
	}
	ms, err := strconv.Atoi(words[len(words)-1])
	timeout = time.Duration(ms) * time.Millisecond
	if err != nil || ms < 0 || timeout > maxTimeout {
		return nil, 0, fmt.Errorf("question %q: want milliseconds up to an hour at its end", line)
	}
	return words[:len(words)-1], timeout, nil
}

// answer answers one question.
func (s *Server) answer(ctx context.Context, line string) (string, error) {
	words, timeout, err := wordsOf(line)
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
	return "", fmt.Errorf("question %q is not known: this lsnode is of another version than the extension", line)
}

func (s *Server) sync(ctx context.Context, where, since string) (string, error) {
	begun, err := strconv.ParseInt(since, 10, 64)
	if err != nil || where != "majority" && where != "archive" {
		return "", fmt.Errorf("sync %s %s: want majority or archive, and since when", where, since)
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
