package stream

import (
	"encoding/binary"
	"fmt"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/internal/wire"
)

// MessageKind is the type of a live message.
type MessageKind uint8

// The message kinds. Their values are part of the wire format.
const (
	// Whole carries a complete transaction in Record.
	Whole MessageKind = 1
	// Announced reports that the sender's log contains a transaction too large for a message. The receiver
	// pulls the range from Header.Pre to Header.Post.
	Announced MessageKind = 2
	// Standing is a message that reports the sender's position in Header.Post and carries no transaction. Only
	// Database and Post of the header are meaningful. A [Publisher] sends it only with a zero position, to
	// test its permissions on an external server.
	Standing MessageKind = 3

	sealedKind MessageKind = 0x80 // wraps an encrypted message of another kind; see sealedHead
)

// Message is one message of the live stream.
type Message struct {
	Kind   MessageKind
	Header walstream.Header // Header.Place, the location in the primary's WAL, is set only in a Whole message.
	Record []byte           // the verified, encoded transaction of a Whole message; the receiver may retain it
	Txn    *walstream.Txn   // the decoded Record of a Whole message
}

const messageVersion = 1

// encodeWhole appends a Whole message to b. Every unencrypted message has this layout, with sizes in bytes
// and all integers big-endian:
//
//	version (1) | kind (1) | body
//
// The body of Whole is a log record, which has its own CRC. The body of the other kinds is a header
// (walstream.AppendHeader) followed by a CRC-32C of all preceding bytes.

func encodeWhole(b, record []byte) []byte {
	b = append(b, messageVersion, byte(Whole))
	return append(b, record...)
}

func encodeNotice(b []byte, kind MessageKind, h *walstream.Header) []byte {
	start := len(b)
	b = append(b, messageVersion, byte(kind))
	clean := *h
	clean.Place = walstream.Place{} // a location in this node's WAL is meaningless to the receiver
	b = walstream.AppendHeader(b, &clean)
	return binary.BigEndian.AppendUint32(b, wire.CRC(b[start:]))
}

// decodeMessage decodes an unencrypted message. The result refers to b, which must not be modified
// afterwards.
func decodeMessage(b []byte) (*Message, error) {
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
