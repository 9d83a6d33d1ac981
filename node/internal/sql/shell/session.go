package shell

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/sql/hrana"
)

// Config configures a [Session].
type Config struct {
	Client   *api.Client
	Database string
	Commit   string        // what a commit waits for: "majority", "archive" or "no"
	Time     time.Duration // time limit of a transaction; 0 selects the node's default
	// ForeignKeys is "on" or "off" if the user chose explicitly, and "" for the node's default.
	ForeignKeys string
	Format      Format
	Out         io.Writer // receives results
	Messages    io.Writer // receives row counts and, in the interactive shell, errors
	Terminal    bool      // Out is a terminal
	// Advise, if set, adds a next step to the error of a failed HTTP request.
	Advise func(error) error
}

// Session is one SQL connection to a database. It is not safe for concurrent use.
type Session struct {
	cfg Config
	out *bufio.Writer

	baton string // identifies the Hrana stream in the next request
	// database position from the latest response; sent with requests so that a follower's reads include the
	// session's writes
	bookmark string
	token    string // content of the token file at the last request
	open     bool   // a transaction is open
	// abandoned is set if a request failed while a transaction may have been open. The node may have
	// forgotten the transaction, so the session accepts only ROLLBACK: any other statement could commit on its
	// own.
	abandoned bool
}

// New returns a session. It does not contact the node.
func New(cfg Config) *Session {
	if cfg.Advise == nil {
		cfg.Advise = func(err error) error { return err }
	}
	return &Session{cfg: cfg, out: bufio.NewWriterSize(cfg.Out, 64<<10)}
}

// RunScript runs the statements in script until one fails, and closes the session, which rolls back any
// open transaction. Its error names the failed statement and says which statements were committed.
func (s *Session) RunScript(ctx context.Context, script io.Reader) error {
	text, err := decodeScript(&cancelableReader{ctx: ctx, in: script})
	if err != nil {
		return fmt.Errorf("read script: %w", err)
	}
	if err := s.start(ctx); err != nil {
		return err
	}
	defer s.close(ctx)
	r := s.newRun(text)
	err = r.all(ctx)
	if r.progress.changed > 0 {
		s.reportChanged(r.progress.changed)
	}
	var failed *statementError
	switch {
	case errors.As(err, &failed):
		return r.explain(failed)
	case err != nil && !errors.Is(err, errQuit):
		return err
	case s.open:
		return fmt.Errorf("the script ended inside a transaction; end it with COMMIT\n%s", r.progress.account(s.open, nil))
	}
	return nil
}

// start applies the user's foreign key choice.
func (s *Session) start(ctx context.Context) error {
	if s.cfg.ForeignKeys == "" {
		return nil
	}
	pragma := "PRAGMA foreign_keys=OFF"
	if s.cfg.ForeignKeys == "on" {
		pragma = "PRAGMA foreign_keys=ON"
	}
	if _, err := s.query(ctx, pragma); err != nil {
		return fmt.Errorf("set foreign keys %s: %w", s.cfg.ForeignKeys, err)
	}
	return nil
}

// close ends the stream, even if ctx is canceled, so that an open transaction releases its lock promptly. A
// failure is harmless: the node rolls the transaction back when it expires.
func (s *Session) close(ctx context.Context) {
	if s.baton == "" {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
	defer cancel()
	_, _ = s.pipeline(ctx, hrana.Request{Type: "close"})
}

// reportChanged prints the number of changed rows, unless it is zero or the format is JSON, which already
// contains the counts.
func (s *Session) reportChanged(rows int64) {
	switch {
	case s.cfg.Format == JSON || rows == 0:
	case rows == 1:
		fmt.Fprintln(s.cfg.Messages, "1 row changed")
	default:
		fmt.Fprintf(s.cfg.Messages, "%d rows changed\n", rows)
	}
}

// cancelableReader returns from Read when ctx is canceled, so that a signal ends the command while it waits
// for standard input.
type cancelableReader struct {
	ctx context.Context
	in  io.Reader
	buf []byte // Receives the input, because an abandoned read must not write to the caller's buffer.
}

// Read implements [io.Reader].
func (c *cancelableReader) Read(p []byte) (int, error) {
	if c.ctx.Err() != nil {
		return 0, context.Cause(c.ctx)
	}
	if len(c.buf) < len(p) {
		c.buf = make([]byte, len(p))
	}
	var (
		n   int
		err error
	)
	done, buf := make(chan struct{}), c.buf[:len(p)]
	go func() {
		defer close(done)
		n, err = c.in.Read(buf)
	}()
	select {
	case <-done:
		return copy(p, buf[:n]), err
	case <-c.ctx.Done():
		return 0, context.Cause(c.ctx)
	}
}
