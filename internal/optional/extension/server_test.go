package extension

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/internal/core/httpapi"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/walstream"
)

var testPos = walstream.Position{Epoch: 1, TXID: 7, Checksum: 9}

// stubNode is a fake node whose database is always at testPos.
type stubNode struct{ err error }

func (m stubNode) Status(context.Context) api.Status {
	return api.Status{Role: api.RolePrimary, Primary: "n1"}
}
func (m stubNode) SQL(context.Context, httpapi.SQLRequest) (httpapi.SQLAnswer, error) {
	return httpapi.SQLAnswer{}, errors.New("no SQL here")
}
func (m stubNode) Archived(context.Context, string) error { return errors.New("no\narchive") }
func (m stubNode) Wait(_ context.Context, _ string, pos walstream.Position) error {
	if pos != testPos {
		return errors.New("another place")
	}
	return m.err
}
func (m stubNode) Confirm(_ context.Context, db string, begun int64) (string, error) {
	if begun < 0 {
		return "", fmt.Errorf("%w: %w", errors.New("long ago"), ErrUnknowable)
	}
	return testPos.Bookmark(), m.err
}
func (m stubNode) Committed(context.Context, string) (walstream.Position, error) {
	return testPos, m.err
}

// serve starts a server for a database whose path is too long for a socket address.
func serve(t *testing.T, limiter *ConnLimiter) (path string) {
	t.Helper()
	dir := filepath.Join(t.TempDir(), strings.Repeat("long", 40))
	path = filepath.Join(dir, "app.db")
	if err := errors.Join(os.Mkdir(dir, 0o755), os.WriteFile(path, nil, 0o600), os.Chmod(path, 0o640)); err != nil {
		t.Fatal(err)
	}
	s, err := Listen(stubNode{}, "app", path, limiter)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- s.Serve(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
		if _, err := os.Lstat(SocketPath(path)); err != nil {
			t.Errorf("after the end: %v", err)
		}
		if err := Remove(path); err != nil {
			t.Error(err)
		}
	})
	return path
}

func dial(t *testing.T, path string) (ask func(string) string) {
	t.Helper()
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()
	conn, err := net.Dial("unix", fmt.Sprintf("/proc/self/fd/%d/%s", dir.Fd(), filepath.Base(SocketPath(path))))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	in := bufio.NewReader(conn)
	return func(request string) string {
		if _, err := fmt.Fprintln(conn, request); err != nil {
			return err.Error()
		}
		if err := conn.SetReadDeadline(time.Now().Add(30 * time.Second)); err != nil {
			return err.Error()
		}
		line, err := in.ReadString('\n')
		if err != nil {
			return err.Error()
		}
		return strings.TrimSuffix(line, "\n")
	}
}

func TestQuestions(t *testing.T) {
	ask := dial(t, serve(t, NewConnLimiter()))
	at := testPos.Bookmark()
	for _, tt := range []struct{ question, want string }{
		{"sync majority 5 1000", "+" + at},
		{"sync archive 5 1000", "-no archive"},
		{"sync majority -5 1000", "!long ago: " + ErrUnknowable.Error()},
		{"sync all 5 1000", "-sync all 5: expected majority or archive, and a start time"},
		{"wait " + at + " 1000", "+" + at},
		{"wait " + walstream.Position{Epoch: 2, TXID: 1}.Bookmark() + " 1000", "-wait for transaction 0000000000000001 of app: another place"},
		{"bookmark 1000", "+" + at},
		{"role 1000", "+primary"},
		{"primary 1000", "+n1"},
	} {
		if got := ask(tt.question); got != tt.want {
			t.Errorf("%s: %q, want %q", tt.question, got, tt.want)
		}
	}
	for _, bad := range []string{"", "role", "role x", "role -1", "role 99999999999", "drop 5", "wait x 5", "wait 5", "sync 5"} {
		if got := ask(bad); !strings.HasPrefix(got, "-") {
			t.Errorf("%q: %q", bad, got)
		}
	}
	if got := ask(strings.Repeat("x", 2*maxLine)); !strings.Contains(got, "EOF") && !strings.Contains(got, "reset") {
		t.Errorf("a line without an end: %q", got)
	}
}

// TestWhoMayAsk checks that the socket's mode follows the database's read permissions, and that a regular
// file at the socket's path is left alone.
func TestWhoMayAsk(t *testing.T) {
	path := serve(t, NewConnLimiter())
	if is, err := os.Lstat(SocketPath(path)); err != nil || is.Mode().Perm() != 0o660 {
		t.Errorf("%v, %v", is.Mode(), err)
	}
	other := filepath.Join(t.TempDir(), "app.db")
	if err := os.WriteFile(SocketPath(other), []byte("mine"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Listen(stubNode{}, "app", other, NewConnLimiter()); err == nil || !strings.Contains(err.Error(), "move it") {
		t.Errorf("%v", err)
	}
	if err := Remove(other); err != nil {
		t.Error(err)
	}
	if text, err := os.ReadFile(SocketPath(other)); string(text) != "mine" {
		t.Errorf("%q, %v", text, err)
	}
}

func TestRoom(t *testing.T) {
	limiter := &ConnLimiter{slots: make(chan struct{}, 1)}
	path := serve(t, limiter)
	if got := dial(t, path)("role 5"); got != "+primary" {
		t.Error(got)
	}
	if got := dial(t, path)("role 5"); !strings.Contains(got, "too many application connections") {
		t.Error(got)
	}
}

// A connection beyond the limit is closed even if the client never sends a request.
func TestSilentExcessConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, conn := net.Pipe()
		defer client.Close()
		s := &Server{limiter: &ConnLimiter{slots: make(chan struct{})}}
		go s.serveConn(t.Context(), conn)
		_ = client.SetReadDeadline(time.Now().Add(2 * ioTimeout))
		if _, err := client.Read(make([]byte, 1)); errors.Is(err, os.ErrDeadlineExceeded) {
			t.Error("the connection is still open")
		}
	})
}
