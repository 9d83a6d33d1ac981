package hrana

import (
	"crypto/rand"
	"strings"
)

// Baton is the handle with which a client continues its stream of requests. It identifies the stream and
// its node, and carries the state that another node needs if that node is lost. It is not signed: batons
// cannot be guessed, and a client that alters its own affects only itself.
type Baton struct {
	Node        string // ID of the node that holds the stream's state; empty if no node does
	Stream      string // random stream ID
	Transaction bool   // a transaction was open when the baton was issued
	NoKeys      bool   // PRAGMA foreign_keys is off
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
	}
	if b.NoKeys {
		flags += "n"
	}
	return flags + "." + b.Node + "." + b.Stream
}

// ParseBaton decodes a baton. Malformed text yields a baton that matches no stream.
func ParseBaton(text string) Baton {
	flags, rest, _ := strings.Cut(text, ".")
	node, stream, _ := strings.Cut(rest, ".")
	return Baton{Node: node, Stream: stream, Transaction: strings.HasPrefix(flags, "t"),
		NoKeys: strings.HasSuffix(flags, "n")}
}
