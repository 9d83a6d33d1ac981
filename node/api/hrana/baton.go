package hrana

import (
	"crypto/rand"
	"strings"
)

// Baton is the token that a client sends with each request to continue its SQL session, which the protocol
// calls a stream. It names the stream and the node that serves it. It also carries the state that another node
// needs to take the stream over. An open transaction does not move with it.
//
// A baton is not signed: stream IDs cannot be guessed, and a client that alters its own baton affects only
// itself.
type Baton struct {
	Node   string // ID of the node on which the stream should continue; empty if any node will do
	Stream string // random stream ID
	// Transaction is set from the start of a transaction until the client ends it, even if the server has
	// aborted it. The remaining statements of an aborted transaction then fail. Otherwise, they would run in
	// autocommit mode.
	Transaction bool
	ReadOnly    bool // the transaction was started with BEGIN READONLY
	NoKeys      bool // the client has turned PRAGMA foreign_keys off
	// State holds opaque connection state for the SQL engine, such as pragmas and the last row ID. It comes
	// last in the encoded token, so that older versions can still parse the token.
	State string
	// Bookmark identifies the newest commit that the stream has seen, or is empty. It is encoded in parentheses
	// between the flags, where all older versions ignore it.
	Bookmark string
}

// NewBaton returns a baton with a new random stream ID.
func NewBaton(node string, transaction, noKeys bool) Baton {
	return Baton{Node: node, Stream: rand.Text(), Transaction: transaction, NoKeys: noKeys}
}

// String encodes the baton for the client.
func (b Baton) String() string {
	flags := "s"
	if b.Transaction {
		flags = "t"
		if b.ReadOnly {
			flags = "tr"
		}
	}
	if b.Bookmark != "" {
		flags += "(" + b.Bookmark + ")"
	}
	if b.NoKeys {
		flags += "n"
	}
	text := flags + "." + b.Node + "." + b.Stream
	if b.State != "" {
		text += "." + b.State
	}
	return text
}

// ParseBaton decodes a client's SQL session token. It does not validate the text; missing fields stay empty.
func ParseBaton(text string) Baton {
	flags, rest, _ := strings.Cut(text, ".")
	node, rest, _ := strings.Cut(rest, ".")
	stream, state, _ := strings.Cut(rest, ".")
	_, bookmark, _ := strings.Cut(flags, "(")
	bookmark, _, _ = strings.Cut(bookmark, ")")
	return Baton{Node: node, Stream: stream, Transaction: strings.HasPrefix(flags, "t"),
		ReadOnly: strings.HasPrefix(flags, "tr"), NoKeys: strings.HasSuffix(flags, "n"), State: state, Bookmark: bookmark}
}
