package stream

import (
	"crypto/rand"
	"strings"
	"sync"

	"github.com/nats-io/nats.go"
)

// replyRouter passes the replies on one subscription to the requests that wait for them. Unlike the NATS client's
// requests, these may get many replies, and choose the end of their reply subjects. It is safe for concurrent use.
type replyRouter struct {
	conn   *nats.Conn
	prefix string // ends with a dot

	mu         sync.Mutex
	subscribed bool                      // guarded by mu
	waiting    map[string]chan *nats.Msg // by the token that follows prefix; guarded by mu
}

// A replyInbox receives the replies on all subjects that start with its own.
type replyInbox struct {
	subject string // its last token is unique among all clients
	replies <-chan *nats.Msg
	close   func()
}

func newReplyRouter(conn *nats.Conn) *replyRouter {
	return &replyRouter{conn: conn, prefix: nats.NewInbox() + ".", waiting: map[string]chan *nats.Msg{}}
}

// open returns an inbox that buffers the given number of replies, and drops any more. The caller must close it. If the
// server denies the subscription, the inbox stays empty.
func (r *replyRouter) open(capacity int) replyInbox {
	token, replies := rand.Text(), make(chan *nats.Msg, capacity)
	r.mu.Lock()
	subscribed := r.subscribed
	r.subscribed, r.waiting[token] = true, replies
	r.mu.Unlock()
	if !subscribed {
		_, _ = r.conn.Subscribe(r.prefix+">", r.route) // fails only on a closed connection
	}
	return replyInbox{subject: r.prefix + token, replies: replies, close: func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.waiting, token)
	}}
}

func (r *replyRouter) route(m *nats.Msg) {
	token, _, _ := strings.Cut(strings.TrimPrefix(m.Subject, r.prefix), ".")
	r.mu.Lock()
	defer r.mu.Unlock()
	select {
	case r.waiting[token] <- m:
	default:
	}
}
