package stream

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"maps"
	"math"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const (
	// MaxWindow is the largest number of messages that [JetStream.KeepWindow] sends at once.
	MaxWindow = 500
	// minBacklog is the number of waiting messages from which a window is worth the request for the stream's
	// configuration.
	minBacklog = 4
	// maxWindows limits the windows in flight on one connection, which must fit into a stream's queue on the server.
	maxWindows = 16
	// cancelGrace is how long a canceled caller still waits for acknowledgments, so that it need not resend a window.
	cancelGrace = time.Second
)

// KeptMessage is a message for a JetStream stream. Its fields are the arguments of [JetStream.Keep].
type KeptMessage struct {
	Subject, ID string
	Header      map[string][]string
	Data        []byte
}

// UsefulBacklog returns how many messages are worth collecting for [JetStream.KeepWindow]. While messages go one at a time,
// more would only occupy memory.
func (k *JetStream) UsefulBacklog() int {
	if c := k.current(); c != nil && c.directory.anyOrdered.Load() {
		return MaxWindow
	}
	return minBacklog
}

// KeepWindow publishes some of the first messages without waiting between them, and returns how many of them a stream
// has acknowledged. The stream may have stored more, but never stores one of them unless it has stored all earlier ones.
//
// If the result is zero, the caller must publish the first message with [JetStream.Keep], which reports any error.
// That is always necessary for the first message on a subject, and for a stream that cannot enforce the order.
func (k *JetStream) KeepWindow(ctx context.Context, messages []KeptMessage) (stored int) {
	c := k.current()
	if c == nil || len(messages) < minBacklog || ctx.Err() != nil {
		return 0
	}
	stream, by, count := c.directory.plan(messages, c.most())
	if count < 2 {
		return 0
	}
	select {
	case c.windows <- struct{}{}:
		defer func() { <-c.windows }()
	default:
		return 0
	}
	w := window{conn: c, messages: messages[:count], timeout: k.timeout}
	if by == chained {
		stored = w.sendChain(ctx)
	} else {
		stored = w.sendBatch(ctx)
	}
	c.directory.record(stream, count, stored)
	if stored < count && !w.interrupted {
		c.directory.forget(messages[stored].Subject)
	}
	return stored
}

// A window is a run of messages that are in flight together.
type window struct {
	conn        *jetStreamConn
	messages    []KeptMessage
	timeout     time.Duration // for each reply
	interrupted bool          // another publisher's message broke the chain
}

// windowReply is a stream's response to a message of a window.
type windowReply struct {
	index int // of the message

	// Type is empty for an acknowledgment or a rejection, and set for a report on a batch's progress.
	Type string `json:"type"`
	// Sequence is the number of a message in the stream, or in the batch if Type is set.
	Sequence uint64              `json:"seq"`
	Count    int                 `json:"count"` // number of messages that a finished batch has stored
	Error    *jetstream.APIError `json:"error"`
}

// codeWrongLastID is JetStream's error code for a message that does not follow the one that it names.
const codeWrongLastID jetstream.ErrorCode = 10070

// sendChain publishes the messages with the [chained] ordering, and returns how many are acknowledged. The first has no
// condition, because its predecessor is stored already. So no other publisher can prevent progress.
//
// A stream acknowledges a duplicate before it checks the condition, so resent messages do not break the chain.
func (w *window) sendChain(ctx context.Context) (stored int) {
	in := w.conn.router.open(len(w.messages))
	defer in.close()
	sent := w.send(func(i int, m *nats.Msg) {
		m.Reply = in.subject + "." + strconv.Itoa(i+1)
		if i > 0 {
			m.Header.Set(jetstream.ExpectedLastMsgIDHeader, w.messages[i-1].ID)
		}
	})
	if sent == 0 {
		return 0
	}
	for reply := range w.replies(ctx, in, in.subject+".") {
		if reply.index != stored || reply.Error != nil || reply.Sequence == 0 {
			w.interrupted = reply.Error != nil && reply.Error.ErrorCode == codeWrongLastID
			break
		}
		if stored++; stored == sent {
			break
		}
	}
	return stored
}

// These are the operations of a fast-ingest batch.
const (
	batchStart = iota
	batchAppend
	batchCommit
)

// sendBatch publishes the messages with the [batched] ordering, and returns how many are acknowledged.
func (w *window) sendBatch(ctx context.Context) (stored int) {
	in := w.conn.router.open(3 * len(w.messages))
	defer in.close()
	// The inbox's last token names the batch. The next two request a report for each message, and failure at a gap.
	prefix := in.subject + ".1.fail."
	sent := w.send(func(i int, m *nats.Msg) {
		operation := batchAppend
		switch i {
		case 0:
			operation = batchStart
		case len(w.messages) - 1:
			operation = batchCommit
		}
		m.Reply = fmt.Sprintf("%s%d.%d.$FI", prefix, i+1, operation)
	})
	if sent < len(w.messages) {
		return 0 // A batch without its last message is never acknowledged.
	}
	reported, rejected := 0, len(w.messages)
	for reply := range w.replies(ctx, in, prefix) {
		switch {
		case reply.Type == "ack":
			reported = int(min(reply.Sequence, MaxWindow))
		case reply.Type != "": // The batch has failed, and its acknowledgment follows.
		case reply.Error != nil:
			rejected = min(rejected, reply.index)
		case reply.Sequence > 0:
			return max(0, min(reply.Count, rejected))
		default:
			return w.confirm(ctx, min(reply.Count, rejected))
		}
		// If the stream rejects a message before adding it to the batch, no acknowledgment may follow.
		if rejected < len(w.messages) && reported >= rejected {
			return w.confirm(ctx, rejected)
		}
	}
	return 0
}

// confirm returns count if the stream has stored that many of a batch's messages, and otherwise zero. A batch counts a
// duplicate as stored even while the original is still being replicated, and could be lost with the stream's leader.
//
// It resends the last of those messages with a condition that never holds. The stream then acknowledges it only as the
// duplicate of a stored message.
func (w *window) confirm(ctx context.Context, count int) int {
	if count <= 0 {
		return 0
	}
	ctx, cancel := context.WithTimeout(ctx, w.timeout)
	defer cancel()
	ack, err := w.conn.js.PublishMsg(ctx, w.messages[count-1].natsMsg(), jetstream.WithExpectLastSequence(math.MaxInt64))
	if err != nil || !ack.Duplicate || ack.Sequence == 0 {
		return 0
	}
	return count
}

// send publishes the messages after passing each to prepare, and returns how many precede the first error. No other
// window's messages come between them, because those would break a chain.
func (w *window) send(prepare func(index int, m *nats.Msg)) (sent int) {
	w.conn.sending.Lock()
	defer w.conn.sending.Unlock()
	for i := range w.messages {
		m := w.messages[i].natsMsg()
		prepare(i, m)
		err := w.conn.js.Conn().PublishMsg(m)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			w.conn.js.Conn().Close() // Otherwise, each waiting window would block for as long.
		}
		if err != nil {
			return i
		}
	}
	return len(w.messages)
}

// natsMsg returns the message with its own copy of the header.
func (m *KeptMessage) natsMsg() *nats.Msg {
	header := nats.Header{jetstream.MsgIDHeader: {m.ID}}
	maps.Copy(header, m.Header)
	return &nats.Msg{Subject: m.Subject, Header: header, Data: m.Data}
}

// replies yields the replies in an inbox until one is overdue, the connection closes, or ctx has been canceled for
// cancelGrace. In their subjects, the message's number follows prefix.
func (w *window) replies(ctx context.Context, in replyInbox, prefix string) iter.Seq[windowReply] {
	return func(yield func(windowReply) bool) {
		overdue := time.NewTimer(w.timeout)
		defer overdue.Stop()
		var graceOver <-chan time.Time
		for canceled := ctx.Done(); ; {
			select {
			case m := <-in.replies:
				if !yield(parseWindowReply(m, prefix)) {
					return
				}
				overdue.Reset(w.timeout)
			case <-canceled:
				canceled, graceOver = nil, time.After(cancelGrace)
			case <-graceOver:
				return
			case <-overdue.C:
				return
			case <-w.conn.closed:
				return
			}
		}
	}
}

// parseWindowReply decodes a reply. Anything but a stream's response counts as a rejection, such as the server's notice
// that the subject has no subscribers.
func parseWindowReply(m *nats.Msg, prefix string) (reply windowReply) {
	if json.Unmarshal(m.Data, &reply) != nil {
		reply = windowReply{Error: &jetstream.APIError{}}
	}
	text, _, _ := strings.Cut(strings.TrimPrefix(m.Subject, prefix), ".")
	number, _ := strconv.Atoi(text)
	reply.index = max(0, number-1)
	return reply
}
