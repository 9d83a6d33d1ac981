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
)

// try runs f with a session, and again with another one while only the connection
// fails. It returns as soon as ctx ends: f, which has to look at ctx between its requests,
// then ends by itself, and late gets what it returns; nil does nothing.
func try[T any](ctx context.Context, s *Store, f func(*session) (T, error), late func(T)) (T, error) {
	for failed := 1; ; failed++ {
		v, err := await(ctx, func() (v T, err error) {
			c, err := s.connect(ctx)
			if err != nil {
				return v, err
			}
			v, err = f(c)
			return v, c.explain(err)
		}, late)
		if err == nil || !transient(err) || failed >= s.options.Attempts {
			return v, err
		}
		if err := store.Pause(ctx, min(s.options.MaxBackoff, 100*time.Millisecond<<failed)); err != nil {
			return v, err
		}
	}
}

// await returns what f returns, or the cause of ctx's end.
func await[T any](ctx context.Context, f func() (T, error), late func(T)) (v T, err error) {
	if err := context.Cause(ctx); err != nil {
		return v, err
	}
	type result struct {
		v   T
		err error
	}
	done := make(chan result)
	// Its requests end at the latest with the connection, after Options.Timeout.
	go func() {
		v, err := f()
		select {
		case done <- result{v, err}:
		case <-ctx.Done():
			if err == nil && late != nil {
				late(v)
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

// explain ends a session whose connection has failed, and says why that was.
func (c *session) explain(err error) error {
	if !lost(err) {
		return err
	}
	_ = c.conn.Close()
	<-c.ended
	if errors.Is(c.reason, os.ErrDeadlineExceeded) {
		return fmt.Errorf("the server was silent for too long: %w", err)
	}
	return fmt.Errorf("%w (%v)", err, c.reason)
}

// refused is an error that no other attempt changes: one side does not trust the other.
type refused struct{ error }

func (r refused) Unwrap() error { return r.error }

func refuse(format string, args ...any) error { return refused{fmt.Errorf(format, args...)} }

// bodyError is an error of what should be put.
type bodyError struct{ error }

func (b bodyError) Unwrap() error { return b.error }

// errBroken says that another writer has taken a claim away.
var errBroken = errors.New("another writer took this one for dead")

// transient tells whether another attempt may help.
func transient(err error) bool { return lost(err) || errors.Is(err, errBroken) }

// lost tells whether an error is the connection's, and not an answer of the server.
func lost(err error) bool {
	if failure(err) || own(err) {
		return false
	}
	var network net.Error
	return errors.Is(err, sftp.ErrSSHFxConnectionLost) || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) ||
		errors.Is(err, io.ErrClosedPipe) || errors.Is(err, net.ErrClosed) || errors.As(err, &network)
}

// own tells whether an error comes from this side.
func own(err error) bool {
	var trust refused
	var body bodyError
	return errors.As(err, &trust) || errors.As(err, &body)
}

// failure tells whether an error is the one by which SFTP says everything for which
// it has no number: a name that is taken, a folder that is not empty, a full disk.
func failure(err error) bool {
	var answer *sftp.StatusError
	return errors.As(err, &answer)
}

// classify adds what a caller branches on, if it was the server that answered.
func (s *Store) classify(err error) error {
	if !errors.Is(err, fs.ErrPermission) || own(err) {
		return err
	}
	return fmt.Errorf("%w: the user %s needs permission for it in %s on the server: %w", store.ErrDenied, s.options.User,
		s.root, err)
}
