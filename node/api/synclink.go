package api

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"maps"
	"net/http"
	"strconv"
	"time"

	"github.com/lsnode/lsnode/internal/core/confirm"
	"github.com/lsnode/lsnode/internal/core/httpwire"
)

const (
	// responseGrace is how long the client waits for a response beyond the timeout that it gave the node.
	responseGrace = 2 * time.Second
	// maxSyncResponse is the size limit for one response line.
	maxSyncResponse = 64 << 10
)

// syncLink requests syncs over one connection that is upgraded to [syncProtocol]. It connects on first use and
// reconnects when necessary. It is not safe for concurrent use.
type syncLink struct {
	client  *Client
	path    string
	timeout time.Duration

	conn io.ReadWriteCloser // nil if the link is not connected
	in   *bufio.Reader
}

// timedSync is the result of one request. Its times are set even if the request failed.
type timedSync struct {
	Synced
	sent, received time.Time
}

// sync requests one sync. If file is set, the node syncs the database that has this file, if there is one.
func (l *syncLink) sync(ctx context.Context, file confirm.File) (timedSync, error) {
	sent := time.Now()
	synced, err := l.request(ctx, file)
	if err != nil && ctx.Err() != nil {
		err = ctx.Err()
	}
	return timedSync{Synced: synced, sent: sent, received: time.Now()}, err
}

// request implements sync. If the existing connection turns out to be broken, it reconnects.
func (l *syncLink) request(ctx context.Context, file confirm.File) (synced Synced, err error) {
	if l.conn != nil {
		if synced, err := l.roundTrip(ctx, file); l.conn != nil {
			return synced, err
		}
	}
	err = l.client.acrossRotations(func() (lost bool, err error) {
		synced, err = l.connect(ctx, file)
		return err != nil && l.conn == nil, err
	})
	return synced, err
}

// connect opens a connection and syncs once.
func (l *syncLink) connect(ctx context.Context, file confirm.File) (Synced, error) {
	connecting, cancel := context.WithTimeout(ctx, l.timeout+responseGrace)
	defer cancel()
	query := timeoutQuery(l.timeout)
	maps.Copy(query, fileQuery(file))
	resp, err := l.client.sendRequest(connecting, request{method: http.MethodPost, path: l.path, query: query, upgrade: httpwire.SyncProtocol})
	if err != nil {
		return Synced{}, err
	}
	conn, ok := resp.Body.(io.ReadWriteCloser)
	// The connection was not upgraded to the sync protocol. The response is either an error, or the sync result
	// if a proxy has dropped the Upgrade header.
	if resp.StatusCode != http.StatusSwitchingProtocols || !ok {
		var synced Synced
		err := l.client.readResponse(resp, &synced)
		return synced, err
	}
	l.conn, l.in = conn, bufio.NewReaderSize(conn, maxSyncResponse)
	return l.roundTrip(ctx, file)
}

// roundTrip sends a request on the open connection, and waits for the response. If that connection fails, roundTrip
// closes the link.
func (l *syncLink) roundTrip(ctx context.Context, file confirm.File) (Synced, error) {
	conn := l.conn
	abort := func() { _ = conn.Close() }
	defer time.AfterFunc(l.timeout+responseGrace, abort).Stop()
	defer context.AfterFunc(ctx, abort)()
	_, err := io.WriteString(conn, fileQuery(file).Encode()+"\n")
	var text []byte
	if err == nil {
		text, err = l.in.ReadSlice('\n')
	}
	code, body, _ := bytes.Cut(text, []byte(" "))
	status := 0
	if err == nil {
		status, err = strconv.Atoi(string(code))
	}
	if err != nil {
		l.close()
		return Synced{}, fmt.Errorf("sync connection to node at %s: %w", l.client.Address, err)
	}
	var synced Synced
	err = l.client.decodeResponse(status, body, &synced)
	return synced, err
}

// close closes the connection, if there is one. No request is in flight, so an error would be irrelevant.
func (l *syncLink) close() {
	if l.conn != nil {
		_ = l.conn.Close()
		l.conn, l.in = nil, nil
	}
}
