package shell

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/api/hrana"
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
	// Messages receives a script's row counts and help text. The interactive shell writes its messages to Out
	// instead.
	Messages io.Writer
	Terminal bool // Out is a terminal
	// Advise, if set, wraps the error of a failed HTTP request with advice on what the user can do about it.
	Advise func(error) error
}

// Session is one SQL connection to a database. It is not safe for concurrent use.
type Session struct {
	cfg Config
	in  *bufio.Reader // reads the current response
	out *bufio.Writer

	baton string // opaque handle from the node that lets the next request continue the same SQL connection
	// bookmark is the latest database position that the node has reported. Requests include it, so that reads
	// on a follower see the session's own writes.
	bookmark string
	token    string // authentication token that the token file held at the last request
	// open is true if a transaction is open, as far as the shell knows. It is updated when a statement such as
	// BEGIN or COMMIT succeeds.
	open bool
	// abandoned is set if a request failed while a transaction may have been open. The node may have lost that
	// transaction, and a further statement could then commit on its own. The session therefore rejects SQL
	// statements until the user enters ROLLBACK.
	abandoned bool
}

// New returns a session. It does not contact the node.
func New(cfg Config) *Session {
	if cfg.Advise == nil {
		cfg.Advise = func(err error) error { return err }
	}
	return &Session{cfg: cfg, in: bufio.NewReaderSize(nil, 64<<10), out: bufio.NewWriterSize(cfg.Out, 64<<10)}
}

// RunScript runs the statements in script until one fails. It then closes the session, which rolls back any
// open transaction. If a statement fails, the error names it and says which statements were committed.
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
	case s.baton == "": // No request has shown that the database exists. Its name may be a misplaced statement.
		_, err = s.query(ctx, "SELECT 1")
		return err
	}
	return nil
}

// start applies Config.ForeignKeys, if set, to the SQL connection.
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

// close closes the SQL connection on the node, even if ctx is canceled, so that an open transaction releases
// its lock promptly. A failure is harmless: the node rolls the transaction back when it expires.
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

// cancelableReader is a reader whose Read returns as soon as ctx is canceled. This lets a signal end the
// command while it waits for standard input.
type cancelableReader struct {
	ctx context.Context
	in  io.Reader
	// buf is a private buffer for the underlying read. That read can outlive a canceled Read call, so it must
	// not use the caller's slice.
	buf []byte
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
