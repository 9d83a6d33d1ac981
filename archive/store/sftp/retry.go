package sftp

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"time"

	"github.com/pkg/sftp"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/internal/sys/backoff"
)

// withRetry calls f with an SFTP session. It retries with backoff, up to Options.Attempts attempts in total, if
// the connection is lost or another writer removes the object lock that f holds.
//
// withRetry returns as soon as ctx is canceled. In that case f continues in the background, so a long-running f
// should check ctx. If f then succeeds, its result is passed to cleanup, which may be nil.
func withRetry[T any](ctx context.Context, s *Store, f func(*session) (T, error), cleanup func(T)) (T, error) {
	for failed := 1; ; failed++ {
		v, err := await(ctx, func() (v T, err error) {
			c, err := s.connect(ctx)
			if err != nil {
				return v, err
			}
			c.link.busy.Add(1)
			defer c.link.busy.Add(-1)
			v, err = f(c)
			return v, c.explain(err)
		}, cleanup)
		if err == nil || !transient(err) || failed >= s.options.Attempts {
			return v, err
		}
		if err := store.Pause(ctx, backoff.Delay(100*time.Millisecond, s.options.MaxBackoff, failed)); err != nil {
			return v, err
		}
	}
}

// await runs f in a goroutine and returns its result. If ctx is canceled first, await returns the context's
// cause, and a later successful result goes to cleanup, which may be nil.
func await[T any](ctx context.Context, f func() (T, error), cleanup func(T)) (v T, err error) {
	if err := context.Cause(ctx); err != nil {
		return v, err
	}
	type result struct {
		v   T
		err error
	}
	done := make(chan result)
	// A dead server cannot block this goroutine forever, because a silent connection closes after
	// Options.Timeout.
	go func() {
		v, err := f()
		select {
		case done <- result{v, err}:
		case <-ctx.Done():
			if err == nil && cleanup != nil {
				cleanup(v)
			}
		}
	}()
	select {
	case r := <-done:
		return r.v, r.err
	case <-ctx.Done():
		return v, context.Cause(ctx)
	}
}

// explain returns err unchanged unless it is a connection failure. In that case it closes the session and
// adds to err the reason why the SSH connection ended.
func (c *session) explain(err error) error {
	if !isConnLost(err) {
		return err
	}
	_ = c.conn.Close()
	<-c.ended
	if errors.Is(c.reason, os.ErrDeadlineExceeded) {
		return fmt.Errorf("timed out waiting for the server: %w", err)
	}
	return fmt.Errorf("%w (%v)", err, c.reason)
}

// trustError reports a failure to load SSH keys, to authenticate, or to verify the server's host key. It is
// not retried.
type trustError struct{ error }

func (r trustError) Unwrap() error { return r.error }

func trustErrorf(format string, args ...any) error { return trustError{fmt.Errorf(format, args...)} }

// bodyError wraps a local error from reading the body to upload, so that it is not mistaken for a connection
// failure.
type bodyError struct{ error }

func (b bodyError) Unwrap() error { return b.error }

// errBroken means that another writer presumed this writer dead and removed its lock.
var errBroken = errors.New("another writer removed this writer's lock as stale")

// transient reports whether a retry may succeed.
func transient(err error) bool { return isConnLost(err) || errors.Is(err, errBroken) }

// isConnLost reports whether err is a connection failure, as opposed to a server response or a local error.
func isConnLost(err error) bool {
	if isStatusError(err) || isLocalError(err) {
		return false
	}
	var network net.Error
	// The caller's expired deadline also implements net.Error, but the connection is still usable.
	if errors.As(err, &network) && network != context.DeadlineExceeded {
		return true
	}
	return errors.Is(err, sftp.ErrSSHFxConnectionLost) || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) ||
		errors.Is(err, io.ErrClosedPipe) || errors.Is(err, net.ErrClosed)
}

// isLocalError reports whether err comes from SSH keys, authentication or host verification (a trustError), or
// from reading the data to upload (a bodyError).
func isLocalError(err error) bool {
	var trust trustError
	var body bodyError
	return errors.As(err, &trust) || errors.As(err, &body)
}

// isStatusError reports whether err is an error response from the SFTP server, other than "not found",
// "permission denied" or EOF. That is typically SFTP's generic failure code, which covers an existing name, a
// non-empty directory and a full disk.
func isStatusError(err error) bool {
	var status *sftp.StatusError
	return errors.As(err, &status)
}

// classify wraps a permission error from the server with [store.ErrDenied].
func (s *Store) classify(err error) error {
	if !errors.Is(err, fs.ErrPermission) || isLocalError(err) {
		return err
	}
	return fmt.Errorf("%w: user %s lacks permission in %s on the server: %w", store.ErrDenied, s.options.User,
		s.root, err)
}
