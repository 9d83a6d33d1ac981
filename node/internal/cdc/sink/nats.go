package sink

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/lsnode/lsnode/walstream/stream"
)

// natsStream is a receiver that keeps changes in a stream of JetStream.
type natsStream struct {
	*Receiver
	*stream.Keeper
}

// carry implements [carrier]. It gets one message at once.
func (n *natsStream) carry(ctx context.Context, messages []message) error {
	m := &messages[0]
	most, err := n.Most()
	if err != nil {
		return err
	}
	if err := m.fit(most); err != nil {
		return fmt.Errorf("%w, or raise max_payload of the NATS server", err)
	}
	err = n.Keep(ctx, n.subject(m), m.key, map[string][]string{"Lsnode-Event": {m.Event}, "Lsnode-Id": {m.ID}}, m.Data)
	if errors.Is(err, stream.ErrNotKept) {
		return fmt.Errorf("%w: make one, such as: nats stream add NAME --subjects '%s.>'", err, n.prefix)
	}
	return err
}

// subject returns PREFIX.DATABASE.TABLE, or PREFIX.DATABASE for what is of no table.
func (n *natsStream) subject(m *message) string {
	s := n.prefix + "." + token(m.database)
	if table := m.about().Source.Table; table != nil {
		s += "." + token(*table)
	}
	return s
}

// token writes a name so that it is one token of a subject.
func token(name string) string {
	var out strings.Builder
	for _, c := range []byte(name) {
		if c == '_' || c == '-' || '0' <= c && c <= '9' || 'A' <= c && c <= 'Z' || 'a' <= c && c <= 'z' {
			out.WriteByte(c)
		} else {
			fmt.Fprintf(&out, "%%%02X", c)
		}
	}
	if name == "" { // SQLite has such a table, NATS no such token
		return "%"
	}
	return out.String()
}
