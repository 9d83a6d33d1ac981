package api

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/lsnode/lsnode/internal/confirm"
	"github.com/lsnode/lsnode/node/internal/host/batch"
)

// Syncer waits for one database's commits to become durable on a quorum, for applications that do so after
// every transaction. It is much cheaper than [Client.Sync], because it keeps a connection open and combines
// concurrent calls into one request. It is safe for concurrent use.
type Syncer struct {
	client  *Client
	path    string
	timeout time.Duration
	shared  batch.Group[timedSync]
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
	return &Syncer{client: c, path: databasePath(db, "sync"), timeout: timeout, shared: batch.Group[timedSync]{Gather: true}}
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
//
// With the context that package sqldriver passes to its callback, Sync confirms that one commit. The check above then
// counts from the commit's start. In a cluster of up to three voters, Sync also succeeds if a switchover has handed the
// commit over.
func (s *Syncer) Sync(ctx context.Context) (Synced, error) {
	start, forCommit := confirm.Start(ctx)
	if !forCommit {
		start = time.Now()
	}
	deadline := time.Now().Add(s.timeout)
	var last timedSync
	handedOver, err := confirm.Await(ctx, start, func() confirm.Response {
		var err error
		last, err = s.shared.Do(ctx, s.timedSync)
		r := confirm.Response{Sent: last.sent, Received: last.received, OpenMS: last.OpenMS, Err: err}
		if failed, ok := errors.AsType[*Error](err); ok && forCommit {
			r.HandedOver = failed.evidence.HandedOver
			r.Pending = failed.evidence.Pending && last.received.Before(deadline)
		}
		return r
	})
	switch {
	case errors.Is(err, confirm.ErrInterrupted):
		return Synced{}, &Error{Code: http.StatusGatewayTimeout, Message: err.Error()}
	case handedOver != nil:
		return Synced{Bookmark: handedOver.Bookmark, TXID: handedOver.TXID, Nodes: handedOver.Nodes}, nil
	}
	return last.Synced, err
}

// timedSync is the result of one request. Its times are set even if the request failed.
type timedSync struct {
	Synced
	sent, received time.Time
}

func (s *Syncer) timedSync() (timedSync, error) {
	sent := time.Now()
	synced, err := s.sync()
	return timedSync{Synced: synced, sent: sent, received: time.Now()}, err
}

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
