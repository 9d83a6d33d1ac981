package api

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/lsnode/lsnode/node/internal/host/batch"
)

// Syncer syncs a database again and again, for an application that does so after its
// transactions. It keeps a connection for it, and callers at the same time share syncs:
// each takes a fraction of what [Client.Sync] does. It is safe for concurrent use.
type Syncer struct {
	client  *Client
	path    string
	timeout time.Duration
	shared  batch.Group[Synced]
	line    *line // nil: not connected; belongs to the round under way
}

// line is a connection that was upgraded to [syncLine].
type line struct {
	conn io.ReadWriteCloser
	in   *bufio.Reader
}

// Syncer returns a syncer for a database, whose syncs take so long at most. It connects
// when it is first used, and anew where that is needed. Close it.
func (c *Client) Syncer(db string, timeout time.Duration) *Syncer {
	return &Syncer{client: c, path: pathOf(db, "sync"), timeout: timeout, shared: batch.Group[Synced]{Gather: true}}
}

// Close ends the connection. No call is under way, and none follows.
func (s *Syncer) Close() error {
	if s.line == nil {
		return nil
	}
	return s.line.conn.Close()
}

// Sync returns once everything that was committed to the database before the call is
// durable on a majority. The errors are those of [Client.Sync], or ctx's. One of code 504 also
// says that the node has lost its role since the call, and has it again: it can't tell then what
// became of a commit before.
func (s *Syncer) Sync(ctx context.Context) (Synced, error) {
	begun := time.Now()
	for range openedTries {
		asked := time.Now()
		synced, err := s.shared.Do(ctx, s.sync)
		open := time.Duration(synced.OpenMS) * time.Millisecond
		if err != nil || open == 0 || time.Since(begun) < open {
			return synced, err
		}
		if asked.Add(-open - time.Millisecond).After(begun) {
			break // it was opened later for sure
		}
	}
	return Synced{}, &Error{Code: http.StatusGatewayTimeout,
		Message: "the database was closed to writers since, and what was committed before may be lost"}
}

// openedTries is how often is asked for how long a database has been open that was opened just when a
// commit was made: an answer that is late doesn't tell which came first.
const openedTries = 10

// sync does one for all who wait. A connection that was kept may have ended meanwhile:
// then another one is made.
func (s *Syncer) sync() (synced Synced, err error) {
	if s.line != nil {
		if synced, err := s.ask(); s.line != nil {
			return synced, err
		}
	}
	err = s.client.acrossRotations(func() (lost bool, err error) {
		synced, err = s.connect()
		return err != nil && s.line == nil, err
	})
	return synced, err
}

// connect opens a connection and syncs once.
func (s *Syncer) connect() (Synced, error) {
	ctx, cancel := context.WithTimeout(context.Background(), s.timeout+answerGrace)
	defer cancel()
	resp, err := s.client.sendRequest(ctx,
		request{method: http.MethodPost, path: s.path, query: within(s.timeout), upgrade: syncLine})
	if err != nil {
		return Synced{}, err
	}
	conn, ok := resp.Body.(io.ReadWriteCloser)
	if resp.StatusCode != http.StatusSwitchingProtocols || !ok { // an earlier version of the program has synced at once
		var synced Synced
		err := s.client.answer(resp, &synced)
		return synced, err
	}
	s.line = &line{conn: conn, in: bufio.NewReaderSize(conn, maxSyncAnswer)}
	return s.ask()
}

const (
	// answerGrace is what an answer may take beyond the time that the node has for it.
	answerGrace = 2 * time.Second
	// maxSyncAnswer bounds one line.
	maxSyncAnswer = 64 << 10
)

// ask asks for a sync over the line. When that fails there is none any more.
func (s *Syncer) ask() (Synced, error) {
	conn := s.line.conn
	defer time.AfterFunc(s.timeout+answerGrace, func() { _ = conn.Close() }).Stop()
	_, err := conn.Write([]byte("\n"))
	var text []byte
	if err == nil {
		text, err = s.line.in.ReadSlice('\n')
	}
	code, body, _ := bytes.Cut(text, []byte(" "))
	status := 0
	if err == nil {
		status, err = strconv.Atoi(string(code))
	}
	if err != nil {
		_ = conn.Close()
		s.line = nil
		return Synced{}, fmt.Errorf("ask node at %s: connection for syncs: %w", s.client.Address, err)
	}
	var synced Synced
	return synced, s.client.result(status, body, &synced)
}
