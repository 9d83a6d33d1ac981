package sql

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/internal/sql/worker"
	"github.com/lsnode/lsnode/node/sql/hrana"
	"github.com/lsnode/lsnode/walstream"
)

// outcome is the result of running a request on some node.
type outcome struct {
	body []byte
	rows io.ReadCloser // replaces body if the response is streamed from the worker or another node
	// length is the length of the response, or -1 for a cursor or dump, which is sent as it is produced.
	length int
	at     walstream.Position // position to report to the client as its bookmark; zero if unknown
	// confirm blocks until the commit is as durable as requested. It is nil if nothing was committed.
	confirm func(ctx context.Context) error
}

// discard releases a streamed response.
func (o *outcome) discard() {
	if o.rows != nil {
		_ = o.rows.Close() // The rows are only read, so a Close error is irrelevant.
	}
}

// maxBatonPrefix is how many bytes at the start of a streamed response are searched for its baton (stream
// handle).
const maxBatonPrefix = 512

// answer converts the SQL worker's output to the response for the client. The worker does not know the
// database's transaction ID, so it writes a placeholder in each replication_index field. answer fills in the
// real ID. Output of unknown length, such as a dump, is passed through unchanged.
//
// A large response of known length is streamed if the caller allows that, and is otherwise read into memory.
func (o *outcome) answer(stream bool) (api.SQLAnswer, error) {
	a := api.SQLAnswer{At: o.at}
	if o.length < 0 {
		a.Rows = o.rows
		return a, nil
	}
	was, is := hrana.IndexText(uint64(o.at.TXID))
	body := o.body
	switch {
	case o.rows != nil && stream:
		in := bufio.NewReaderSize(o.rows, worker.MaxChunk)
		// The caller needs to know whether a transaction is still open. The session token at the start of the
		// response encodes that, so peek at the token. Only large responses get here, so there are enough bytes
		// to peek at.
		start, err := in.Peek(maxBatonPrefix)
		if err != nil {
			o.discard()
			return a, fmt.Errorf("read response: %w", err)
		}
		a.Open, a.Rows = openBaton(start), &replacer{in: in, Closer: o.rows, was: was, is: is}
		return a, nil
	case o.rows != nil:
		defer o.discard()
		body = make([]byte, o.length)
		if _, err := io.ReadFull(o.rows, body); err != nil {
			return a, fmt.Errorf("read response: %w", err)
		}
	}
	a.Open, a.Body = openBaton(body), bytes.ReplaceAll(body, was, is)
	return a, nil
}

// openBaton returns the baton (stream handle) of a response if the stream has an open transaction, and ""
// otherwise. The baton is the first field of the response, so the rows are not parsed.
func openBaton(body []byte) string {
	rest, found := bytes.CutPrefix(body, []byte(`{"baton":"`))
	if !found {
		return ""
	}
	baton, _, _ := bytes.Cut(rest, []byte(`"`))
	if !hrana.ParseBaton(string(baton)).Transaction {
		return ""
	}
	return string(baton)
}

// replacer is a reader that replaces every occurrence of the byte string "was" in its input with the byte
// string "is".
type replacer struct {
	io.Closer
	in      *bufio.Reader
	was, is []byte
	// When Read replaces the bytes in the "was" field with those in the "is" field, the new bytes may not fit
	// into the caller's buffer. This field holds the remainder, which the next Read returns first.
	pending []byte
}

// Read implements [io.Reader].
func (r *replacer) Read(p []byte) (n int, err error) {
	for n < len(p) && (n == 0 || r.in.Buffered() >= len(r.was)) { // Block only while there is nothing to return.
		if len(r.pending) > 0 {
			copied := copy(p[n:], r.pending)
			n, r.pending = n+copied, r.pending[copied:]
			continue
		}
		text, err := r.in.Peek(max(len(r.was), r.in.Buffered()))
		switch at := bytes.Index(text, r.was); {
		case at == 0:
			_, _ = r.in.Discard(len(r.was)) // Peek has buffered these bytes.
			r.pending = r.is
			continue
		case at > 0:
			text = text[:at]
		// Hold back the last few bytes, in case a match for the search string spans two reads.
		case err == nil:
			text = text[:len(text)-len(r.was)+1]
		case err != io.EOF || len(text) == 0:
			return n, err
		}
		copied, _ := r.in.Discard(copy(p[n:], text))
		n += copied
	}
	return n, nil
}
