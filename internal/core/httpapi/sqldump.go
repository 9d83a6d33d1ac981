package httpapi

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/lsnode/lsnode/internal/core/httpwire"
	"github.com/lsnode/lsnode/internal/sys/budget"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/api/hrana"
)

// The first line and the last line of a complete SQL dump, as package internal/optional/sql/dump writes them.
const (
	dumpStart = "PRAGMA foreign_keys=OFF;\n"
	dumpEnd   = "\nCOMMIT;\n"
)

// serveDump serves GET …/dump, which streams a database as SQL text. If the dump fails midway, the response is
// aborted.
func (s *Server) serveDump(w http.ResponseWriter, r *http.Request) {
	claim := &budget.Claim{Budget: s.cfg.SQLBudget}
	defer claim.Release()
	q, valid, err := s.readSQL(w, r, claim, hrana.FormDump)
	if err != nil {
		writeSQLError(w, err)
		return
	}
	q.Write, q.Pipeline = false, []byte(`{"requests":[]}`)
	resp, done, err := s.doSQL(r.Context(), q, valid)
	defer done()
	if err != nil {
		writeSQLError(w, err)
		return
	}
	body := resp.reader()
	dump := &completeDump{Reader: bufio.NewReader(body), Closer: body}
	if start, _ := dump.Peek(len(dumpStart)); string(start) != dumpStart {
		_ = body.Close()
		writeSQLError(w, &api.SQLError{Status: http.StatusServiceUnavailable, Code: "DUMP_FAILED",
			Message: fmt.Sprintf("dump %s: the node that has the database failed; retry", q.Database)})
		return
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	if !resp.At.IsZero() {
		w.Header().Set(httpwire.HeaderBookmark, resp.At.Bookmark())
	}
	streamRows(w, dump)
}

// completeDump reads a dump, and returns an error instead of io.EOF if the text does not end with dumpEnd.
type completeDump struct {
	*bufio.Reader
	io.Closer
	tail []byte // the last bytes read, at most len(dumpEnd)
}

// Read implements [io.Reader].
func (d *completeDump) Read(p []byte) (int, error) {
	n, err := d.Reader.Read(p)
	d.tail = append(d.tail, p[max(0, n-len(dumpEnd)):n]...)
	d.tail = d.tail[max(0, len(d.tail)-len(dumpEnd)):]
	if err == io.EOF && !bytes.Equal(d.tail, []byte(dumpEnd)) {
		if n > 0 {
			// Deliver these bytes now and leave the error for the next Read. They may hold an SQL comment that
			// explains why the dump failed.
			return n, nil
		}
		err = errors.New("the dump is incomplete")
	}
	return n, err
}
