package stream

import (
	"encoding/binary"
	"fmt"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/internal/delta"
	"github.com/lsnode/lsnode/walstream/internal/wire"
	"github.com/lsnode/lsnode/walstream/pagesum"
)

// MessageKind is the type of a message that the primary sends to its followers over NATS.
type MessageKind uint8

// The message kinds. Their values are part of the wire format.
const (
	// Whole is a message that carries a complete transaction, in [Message.Record].
	Whole MessageKind = 1
	// Announced is a message that carries only the header of a transaction that is too large to send over NATS.
	// The receiver pulls the range from Header.Pre to Header.Post from the sender's transaction log.
	Announced MessageKind = 2
	// Standing is a message with no transaction, only a database name and a position. The primary uses it to
	// test whether an external NATS server lets it publish.
	Standing MessageKind = 3
	// Delta is a message that carries a transaction as the difference from its pages' previous images. The
	// receiver must call [Message.Rebuild]. See [Publisher.PublishDelta].
	Delta MessageKind = 4

	sealedKind MessageKind = 0x80 // wraps an encrypted message of another kind; sealedHead documents the layout
)

// Message is one message that the primary sends to its followers over NATS.
type Message struct {
	Kind MessageKind
	// Header describes the message's transaction. A message of kind [Standing] has no transaction: it only
	// tests whether the NATS server lets the primary publish. Only the database and position in its header are
	// meaningful.
	//
	// Header.WAL, the transaction's location in the primary's WAL, is set only if the message contains the
	// transaction's pages. In a delta it only tells whether the transaction has such a location.
	Header walstream.Header
	// Record is the encoded transaction, whose CRC has been verified. It is nil unless the message carries a
	// complete transaction (Kind is Whole). The receiver may retain it.
	Record []byte
	// Txn is the decoded transaction. It is nil unless the message carries a complete transaction (Kind is
	// Whole).
	Txn *walstream.Txn

	delta     *delta.Delta // set if Kind is Delta
	deltaSize int          // encoded size of delta
}

// Size returns the number of bytes that the message holds of its transaction, in encoded form.
func (m *Message) Size() int { return len(m.Record) + m.deltaSize }

// Rebuild returns the transaction in a message of kind [Delta], with whole pages. The database must be at
// Header.Pre: table holds its page checksums, and previous reads its pages. Rebuild verifies the result against
// the checksum in Header.Post. After an error, the receiver should pull the transaction.
func (m *Message) Rebuild(table *pagesum.Table, previous PageReader) (*walstream.Txn, error) {
	if m.delta == nil {
		return nil, fmt.Errorf("rebuild message of kind %d: it is not a delta", m.Kind)
	}
	return m.delta.Rebuild(table, previous)
}

const messageVersion = 1

// Every unencrypted message that the primary sends over NATS has this layout, with sizes in bytes and all
// integers big-endian:
//
//	version (1) | kind (1) | body
//
// For kind Whole, which carries a complete transaction, the body is a record of the transaction log, with its
// own CRC. Package delta defines the body for kind Delta. For the other kinds, the body is a transaction header
// (walstream.AppendHeader) followed by a CRC-32C of all preceding bytes.

func encodeWhole(b, record []byte) []byte {
	b = append(b, messageVersion, byte(Whole))
	return append(b, record...)
}

func encodeNotice(b []byte, kind MessageKind, h *walstream.Header) []byte {
	start := len(b)
	b = append(b, messageVersion, byte(kind))
	clean := *h
	clean.WAL = walstream.WALPosition{} // a location in this node's WAL is meaningless to the receiver
	b = walstream.AppendHeader(b, &clean)
	return binary.BigEndian.AppendUint32(b, wire.CRC(b[start:]))
}

// decodeMessage decodes an unencrypted message that arrived on a subject of the database db. The result refers
// to b, which must not be modified afterwards.
func decodeMessage(b []byte, db string) (*Message, error) {
	if len(b) < 2 || len(b) > wire.MaxMessage {
		return nil, fmt.Errorf("read message of %d bytes: %w", len(b), walstream.ErrCorrupt)
	}
	if b[0] != messageVersion {
		return nil, fmt.Errorf("read message: %w: %d (supported up to %d); upgrade this node", walstream.ErrVersion, b[0],
			messageVersion)
	}
	m := &Message{Kind: MessageKind(b[1])}
	switch m.Kind {
	case Whole:
		t, err := walstream.Decode(b[2:])
		if err != nil {
			return nil, fmt.Errorf("read message: %w", err)
		}
		if t.Kind == walstream.KindBase {
			return nil, fmt.Errorf("read message: %w: a base record is never shipped", walstream.ErrCorrupt)
		}
		m.Header, m.Record, m.Txn = t.Header, b[2:], t
		return m, nil
	case Delta:
		d, err := delta.Parse(db, b[2:])
		if err != nil {
			return nil, fmt.Errorf("read message: %w", err)
		}
		m.Header, m.delta, m.deltaSize = d.Header, d, len(b)
		return m, nil
	case Announced, Standing:
		h, err := decodeNotice(b)
		if err != nil {
			return nil, fmt.Errorf("read notice: %w", err)
		}
		m.Header = h
		return m, nil
	default:
		return nil, fmt.Errorf("read message of kind %d: %w", b[1], walstream.ErrCorrupt)
	}
}

func decodeNotice(b []byte) (walstream.Header, error) {
	body, sum := b[:max(len(b)-4, 2)], b[max(len(b)-4, 2):]
	if len(sum) != 4 || wire.CRC(body) != binary.BigEndian.Uint32(sum) {
		return walstream.Header{}, fmt.Errorf("%w: checksum mismatch", walstream.ErrCorrupt)
	}
	return walstream.ParseHeader(body[2:])
}
