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

// publish implements [publisher]. messages must hold exactly one message.
func (n *natsStream) publish(ctx context.Context, messages []message) error {
	m := messages[0] // Work on a copy, because fit may omit long values and a retry should start from the full message.
	limit, err := n.Most()
	if err != nil {
		return err
	}
	if err := m.fit(limit); err != nil {
		return fmt.Errorf("%w, or raise max_payload of the NATS server", err)
	}
	subject, header := n.subject(&m), map[string][]string{"Lsnode-Event": {m.Event}, "Lsnode-Id": {m.ID}}
	for data := m.Data; ; {
		err := n.Keep(ctx, subject, m.key, header, data)
		if errors.Is(err, stream.ErrNotKept) {
			return fmt.Errorf("%w; create one, for example with: nats stream add NAME --subjects '%s.>'", err, n.prefix)
		}
		if !errors.Is(err, stream.ErrMaxMsgSize) {
			return err
		}
		// JetStream rejected the event as too large. We may lack permission to query its size limit, so find a
		// size that fits by trial: shrink the event by a quarter and retry.
		shorter := debezium.Shorten(messages[0].Data, len(data)*3/4)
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
	if table := m.meta().Source.Table; table != nil {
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
