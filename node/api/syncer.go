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

// Syncer waits for one database's commits to become durable on a quorum, for applications that do so after
// every transaction. It is much cheaper than [Client.Sync], because it keeps a connection open and combines
// concurrent calls into one request. It is safe for concurrent use.
type Syncer struct {
	client  *Client
	path    string
	timeout time.Duration
	shared  batch.Group[Synced]
	// conn is nil if the Syncer is not connected. It needs no lock, because concurrent Sync calls are batched
	// and only one request runs at a time.
	conn *syncConn
}

// syncConn is a connection that was upgraded to [syncProtocol].
type syncConn struct {
	rwc io.ReadWriteCloser
	in  *bufio.Reader
}

// Syncer returns a Syncer for db with the given timeout per sync. The Syncer connects on first use and
// reconnects when necessary. The caller must close it.
func (c *Client) Syncer(db string, timeout time.Duration) *Syncer {
	return &Syncer{client: c, path: databasePath(db, "sync"), timeout: timeout, shared: batch.Group[Synced]{Gather: true}}
}

// Close closes the connection. Sync must not be running, and must not be called afterwards.
func (s *Syncer) Close() error {
	if s.conn == nil {
		return nil
	}
	return s.conn.rwc.Close()
}

// Sync blocks until everything committed to the database before the call is durable on a quorum. It returns the
// errors of [Client.Sync], or ctx.Err().
//
// Sync also returns an [*Error] with code 504 if the node may have lost and regained the primary role during
// the call. The commits may then have been lost in a failover.
func (s *Syncer) Sync(ctx context.Context) (Synced, error) {
	start := time.Now()
	for range maxSyncAttempts {
		attemptStart := time.Now()
		synced, err := s.shared.Do(ctx, s.sync)
		writableFor := time.Duration(synced.OpenMS) * time.Millisecond
		if err != nil || writableFor == 0 || time.Since(start) < writableFor {
			return synced, err
		}
		if attemptStart.Add(-writableFor - time.Millisecond).After(start) {
			// The database was read-only at some point during this call, so this node may have lost the primary
			// role. A failover in that period may have discarded the caller's commits, and another sync request
			// cannot rule that out.
			break
		}
	}
	return Synced{}, &Error{Code: http.StatusGatewayTimeout,
		Message: "the database has been read-only in the meantime, so earlier commits may be lost"}
}

// maxSyncAttempts limits how many requests one call to Sync sends. To rule out a failover, Sync checks that the
// database has been writable for longer than the call has taken. A slow response lengthens the call and can
// fail that check needlessly, so Sync retries.
const maxSyncAttempts = 10

// sync sends one sync request on behalf of a batch of concurrent Sync calls. If the existing connection
// turns out to be broken, it reconnects.
func (s *Syncer) sync() (synced Synced, err error) {
	if s.conn != nil {
		if synced, err := s.roundTrip(); s.conn != nil {
			return synced, err
		}
	}
	err = s.client.acrossRotations(func() (lost bool, err error) {
		synced, err = s.connect()
		return err != nil && s.conn == nil, err
	})
	return synced, err
}

// connect opens a connection and syncs once.
func (s *Syncer) connect() (Synced, error) {
	ctx, cancel := context.WithTimeout(context.Background(), s.timeout+responseGrace)
	defer cancel()
	resp, err := s.client.sendRequest(ctx,
		request{method: http.MethodPost, path: s.path, query: timeoutQuery(s.timeout), upgrade: syncProtocol})
	if err != nil {
		return Synced{}, err
	}
	conn, ok := resp.Body.(io.ReadWriteCloser)
	// The connection was not upgraded to the sync protocol. The response is either an error, or the sync result
	// from an older node that ignored the Upgrade header.
	if resp.StatusCode != http.StatusSwitchingProtocols || !ok {
		var synced Synced
		err := s.client.readResponse(resp, &synced)
		return synced, err
	}
	s.conn = &syncConn{rwc: conn, in: bufio.NewReaderSize(conn, maxSyncResponse)}
	return s.roundTrip()
}

const (
	// responseGrace is how long the client waits for a response beyond the timeout that it gave the node.
	responseGrace = 2 * time.Second
	// maxSyncResponse is the size limit for one response line.
	maxSyncResponse = 64 << 10
)

// roundTrip asks the node to make the database's commits durable on a quorum, and waits for the response. It
// uses the open connection. If that connection fails, roundTrip closes it and sets s.conn to nil.
func (s *Syncer) roundTrip() (Synced, error) {
	conn := s.conn.rwc
	defer time.AfterFunc(s.timeout+responseGrace, func() { _ = conn.Close() }).Stop()
	_, err := conn.Write([]byte("\n"))
	var text []byte
	if err == nil {
		text, err = s.conn.in.ReadSlice('\n')
	}
	code, body, _ := bytes.Cut(text, []byte(" "))
	status := 0
	if err == nil {
		status, err = strconv.Atoi(string(code))
	}
	if err != nil {
		_ = conn.Close()
		s.conn = nil
		return Synced{}, fmt.Errorf("sync connection to node at %s: %w", s.client.Address, err)
	}
	var synced Synced
	err = s.client.decodeResponse(status, body, &synced)
	return synced, err
}
