package stream

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const (
	// jetStreamTimeout limits how long the server may take to accept a connection or acknowledge a message.
	jetStreamTimeout = 10 * time.Second
	// headerReserve is the number of bytes reserved for NATS message headers, which count toward the server's
	// payload limit.
	headerReserve = 4 << 10
)

// ErrNotKept means that no JetStream stream responded to a message, normally because none stores its subject.
var ErrNotKept = errors.New("no JetStream stream stores this subject")

// ErrMaxMsgSize means that a stream rejected a message because it exceeds the stream's max_msg_size.
var ErrMaxMsgSize = errors.New("the message exceeds the stream's size limit")

// codeMaxMsgSize is JetStream's error code for [ErrMaxMsgSize].
const codeMaxMsgSize jetstream.ErrorCode = 10054

// JetStream publishes messages to JetStream streams on an external NATS server. It is safe for concurrent use.
type JetStream struct {
	ctx   context.Context // the connection is closed when this context is done
	url   string
	login Login

	pool ServerPool

	mu sync.Mutex
	js jetstream.JetStream // nil until first use; guarded by mu
}

// NewJetStream returns a Keeper that connects on first use. Its connections are closed when ctx is done.
func NewJetStream(ctx context.Context, url string, login Login) *JetStream {
	return &JetStream{ctx: ctx, url: url, login: login}
}

// connect returns the current connection, or dials a new one if it is not connected.
func (k *JetStream) connect() (jetstream.JetStream, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.js != nil && k.js.Conn().IsConnected() {
		return k.js, nil
	}
	if k.js != nil {
		k.js.Conn().Close()
	}
	conn, err := k.pool.dial(k.ctx, k.login, k.url, jetStreamTimeout, nats.Name("lsnode changes"), nats.NoReconnect(),
		nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {})) // the default prints to standard error
	if err == nil {
		k.js, err = jetstream.New(conn)
	}
	if err != nil {
		return nil, fmt.Errorf("connect to NATS: %w", err)
	}
	return k.js, nil
}

// Most returns the maximum number of data bytes in one message: the NATS server's payload limit, less a reserve
// for headers. It connects to the server if necessary.
func (k *JetStream) Most() (int, error) {
	js, err := k.connect()
	if err != nil {
		return 0, err
	}
	return int(js.Conn().MaxPayload()) - headerReserve, nil
}

// Keep publishes a message and returns nil once a JetStream stream has acknowledged it. The stream discards the
// message as a duplicate if it has recently seen the same id.
func (k *JetStream) Keep(ctx context.Context, subject, id string, header map[string][]string, data []byte) error {
	js, err := k.connect()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, jetStreamTimeout)
	defer cancel()
	before := js.Conn().LastError()
	_, err = js.PublishMsg(ctx, &nats.Msg{Subject: subject, Header: header, Data: data}, jetstream.WithMsgID(id))
	if err != nil {
		err = cmp.Or(denial(js.Conn(), subject, before), err)
	}
	if errors.Is(err, jetstream.ErrNoStreamResponse) {
		err = ErrNotKept
	}
	if rejected, ok := errors.AsType[*jetstream.APIError](err); ok && rejected.ErrorCode == codeMaxMsgSize {
		err = ErrMaxMsgSize
	}
	if err != nil {
		return fmt.Errorf("publish on %s: %w", subject, err)
	}
	return nil
}

// denial returns the denied permission that explains why a message on subject was not acknowledged, or nil. The server
// reports a denial separately, so the request itself only times out. before is the connection's last error before the request.
//
// If the server has denied the subscription for acknowledgments, denial closes the connection, because only a new one
// subscribes again. A denied subject leaves the connection to the other subjects.
func denial(nc *nats.Conn, subject string, before error) error {
	last := nc.LastError()
	switch {
	case !errors.Is(last, nats.ErrPermissionViolation):
	case strings.Contains(last.Error(), `Subscription to "`):
		nc.Close()
		return fmt.Errorf("%w; allow the sink's NATS user to subscribe to %s>, where JetStream acknowledges messages", last, nats.InboxPrefix)
	case last != before && strings.Contains(last.Error(), strconv.Quote(subject)):
		return fmt.Errorf("%w; allow the sink's NATS user to publish on that subject", last)
	}
	return nil
}
