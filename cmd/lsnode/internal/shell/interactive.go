package shell

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"golang.org/x/term"

	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/node/api/hrana"
)

// tokenPollInterval is how often the shell checks for a rotated token while a transaction is open.
const tokenPollInterval = 200 * time.Millisecond

// Interact runs the interactive shell until the user exits, and then closes the session. It reads from the
// given file, which must be a terminal.
func (s *Session) Interact(ctx context.Context, in *os.File) (err error) {
	// The terminal stays in raw mode while statements run. In canonical mode the kernel would truncate the
	// long lines of a paste that is still arriving.
	fd := int(in.Fd())
	saved, err := term.MakeRaw(fd)
	if err != nil {
		return fmt.Errorf("set up the terminal: %w", err)
	}
	defer func() { err = errors.Join(err, term.Restore(fd, saved)) }()
	return s.interact(ctx, in, func() (width, height int, err error) { return term.GetSize(fd) })
}

// interact reads lines and runs them once they form complete statements. It prints a statement's error and
// continues.
func (s *Session) interact(ctx context.Context, in io.Reader, size func() (width, height int, err error)) error {
	if err := s.start(ctx); err != nil {
		return err
	}
	defer s.close(ctx)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	e := newEditor(ctx, in, s.cfg.Out)
	s.cfg.Messages = &replacingWriter{s.cfg.Out, "\n", "\r\n"} // Raw mode does not convert line endings.
	s.out.Reset(s.cfg.Messages)
	fmt.Fprintf(s.cfg.Messages, "Connected to %s through the node at %s. Enter .help for help.\n",
		printable(s.cfg.Database), s.cfg.Client.Address)

	var (
		input   strings.Builder
		invalid error // set if a line of input had invalid characters; the input is then not run
	)
	for {
		prompt := s.cfg.Database + "> "
		if input.Len() > 0 {
			prompt = strings.Repeat(" ", max(0, utf8.RuneCountInString(s.cfg.Database)-1)) + "-> "
		}
		if width, height, err := size(); err == nil && width > 0 {
			// Ignore the error: it only means that the line could not be redrawn.
			_ = e.terminal.SetSize(width, height)
		}
		line, err := s.awaitLine(ctx, func() (string, error) { return e.readLine(prompt) })
		switch {
		case errors.Is(err, io.EOF), ctx.Err() != nil:
			fmt.Fprintln(s.cfg.Messages)
			s.warnIfOpen()
			return nil
		case errors.Is(err, errInterrupted):
			input.Reset()
			invalid = nil
			continue
		case errors.Is(err, errInvalidLine):
			// Keep reading to the end of the statement, and discard it whole. Otherwise the remaining lines of a
			// CREATE TRIGGER body would run as statements.
			invalid = err
		case err != nil:
			return fmt.Errorf("read from the terminal: %w", err)
		}
		if input.Len() == 0 && isExitWord(line) {
			line = ".quit"
		}
		mayComplete := input.Len() == 0 || strings.Contains(line, ";") || strings.Contains(line, "*/")
		input.WriteString(line + "\n")
		if !mayComplete || !isComplete(input.String()) {
			continue
		}
		if err = invalid; err == nil {
			err = s.runInput(ctx, e, input.String())
		}
		if errors.Is(err, errQuit) {
			s.warnIfOpen()
			return nil
		}
		if err != nil {
			fmt.Fprintln(s.cfg.Messages, printableLines(err.Error()))
		}
		input.Reset()
		invalid = nil
	}
}

// isExitWord reports whether line is only "exit" or "quit", with an optional semicolon. No SQL statement
// starts with either word.
func isExitWord(line string) bool {
	word := strings.ToLower(strings.Trim(line, " \t;"))
	return word == "exit" || word == "quit"
}

func (s *Session) warnIfOpen() {
	if s.open && !s.abandoned {
		fmt.Fprintln(s.cfg.Messages, "The open transaction is rolled back.")
	}
}

// runInput runs the statements in input until one fails or the user presses Ctrl-C.
func (s *Session) runInput(ctx context.Context, e *editor, input string) error {
	if strings.TrimSpace(input) == "" {
		return nil
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	interrupt := func() { cancel(errInterrupted) }
	e.interrupt.Store(&interrupt)
	defer e.interrupt.Store(nil)
	r := s.newRun(strings.NewReader(input))
	err := r.all(ctx)
	s.reportChanged(r.progress.changed + r.progress.pendingChanged)
	failed, ok := errors.AsType[*statementError](err)
	switch {
	case ok && failed.lastUnknown != nil:
		return fmt.Errorf("%w\nThe outcome is unknown: check it between BEGIN IMMEDIATE and COMMIT before you run this again", err)
	case ok && r.loader.count > 1:
		return fmt.Errorf("%w\n  stopped at statement %d: %s%s", err, failed.at.number, excerpt(failed.at.text), failed.advice())
	case ok:
		return fmt.Errorf("%w%s", err, failed.advice())
	}
	return err
}

// awaitLine calls the given function to wait for the user's next line of input.
//
// The authentication token may be rotated during the wait, and the node rolls back open transactions when it
// revokes their token. While a transaction is open, awaitLine therefore polls the token file. When the token
// changes, awaitLine sends a harmless request with the new token to keep the transaction alive.
func (s *Session) awaitLine(ctx context.Context, line func() (string, error)) (string, error) {
	if !s.open {
		return line()
	}
	waiting, cancel := context.WithCancel(ctx)
	var polling sync.WaitGroup
	defer polling.Wait()
	defer cancel()
	polling.Go(func() {
		for backoff.Sleep(waiting, tokenPollInterval) {
			if s.fileToken() != s.token {
				// The authentication token was rotated during an open transaction. When the node revokes a
				// token, it rolls back transactions that last used that token. Prevent this by sending a
				// harmless request with the new token. Ignore a failure, because the user's next statement
				// reports any rollback.
				_, _ = s.pipeline(ctx, hrana.Request{Type: "get_autocommit"})
			}
		}
	})
	return line()
}
