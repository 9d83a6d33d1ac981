package sink

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/lsnode/lsnode/internal/optional/cdc/debezium"
	"github.com/lsnode/lsnode/walstream/stream"
)

// natsStream publishes changes to a JetStream stream.
type natsStream struct {
	*Receiver
	*stream.JetStream
}

// maxBatch implements [publisher].
func (n *natsStream) maxBatch() int { return n.UsefulBacklog() }

// publish implements [publisher]. It keeps several messages in flight where the stream can enforce their order.
func (n *natsStream) publish(ctx context.Context, messages []message, acknowledged func(int)) error {
	kept := make([]stream.KeptMessage, len(messages))
	for i, m := range messages {
		kept[i] = stream.KeptMessage{Subject: n.subject(&m), ID: m.key, Data: m.Data,
			Header: map[string][]string{"Lsnode-Event": {m.Event}, "Lsnode-Id": {m.ID}}}
	}
	for len(kept) > 0 {
		stored := n.KeepWindow(ctx, kept)
		if stored == 0 {
			if err := n.publishAlone(ctx, kept[0]); err != nil {
				return err
			}
			stored = 1
		}
		acknowledged(stored)
		kept = kept[stored:]
	}
	return nil
}

// publishAlone publishes one message and waits for its acknowledgment. It omits long values if the message is too large.
func (n *natsStream) publishAlone(ctx context.Context, full stream.KeptMessage) error {
	m := message{Data: full.Data}
	limit, err := n.Most()
	if err != nil {
		return err
	}
	if err := m.fit(limit); err != nil {
		return fmt.Errorf("%w, or raise max_payload of the NATS server", err)
	}
	for data := m.Data; ; {
		err := n.Keep(ctx, full.Subject, full.ID, full.Header, data)
		if errors.Is(err, stream.ErrNotKept) {
			return fmt.Errorf("%w; to create one, run for example: nats stream add NAME --subjects '%s.>'", err, n.prefix)
		}
		if !errors.Is(err, stream.ErrMaxMsgSize) {
			return err
		}
		// JetStream rejected the event as too large. We may lack permission to query its size limit, so find a
		// size that fits by trial: shrink the event by a quarter and retry.
		shorter := debezium.Shorten(full.Data, len(data)*3/4)
		if len(shorter) >= len(data) {
			return fmt.Errorf("%w: the event has %d bytes without its long values; raise the stream's max_msg_size, "+
				"or add exclude-table=NAME to the sink's options",
				err, len(data))
		}
		data = shorter
	}
}

// subject returns PREFIX.DATABASE.TABLE, or PREFIX.DATABASE for an event without a table.
func (n *natsStream) subject(m *message) string {
	s := n.prefix + "." + token(m.database)
	if table := m.meta().table; table != nil {
		s += "." + token(*table)
	}
	return s
}

// token percent-encodes name so that it forms a single token of a NATS subject.
func token(name string) string {
	var out strings.Builder
	for _, c := range []byte(name) {
		if c == '_' || c == '-' || '0' <= c && c <= '9' || 'A' <= c && c <= 'Z' || 'a' <= c && c <= 'z' {
			out.WriteByte(c)
		} else {
			fmt.Fprintf(&out, "%%%02X", c)
		}
	}
	if name == "" { // SQLite allows an empty table name, but NATS forbids an empty token
		return "%"
	}
	return out.String()
}
