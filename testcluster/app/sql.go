package app

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"time"

	"github.com/mattn/go-sqlite3"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/api/hrana"
	"github.com/lsnode/lsnode/testcluster/oracle"
)

// remoteError is the failure of a statement that was sent to the cluster.
type remoteError struct {
	message        string
	outcomeUnknown bool // the statement may have been executed
}

func (e *remoteError) Error() string { return e.message }

// isNotApplied reports whether err is a remoteError for a statement that is known not to have taken effect.
func isNotApplied(err error) bool {
	var e *remoteError
	return errors.As(err, &e) && !e.outcomeUnknown
}

// isDiscarded reports whether err says that a commit was made and then lost in a failover. It checks the text, because
// lsnode_exec has no code for that, and TRANSACTION_LOST also covers transactions that were never committed.
func isDiscarded(err error) bool {
	return isNotApplied(err) && strings.Contains(err.Error(), "the commit was lost in a failover")
}

// Timeouts for connecting to a node and for a whole SQL request.
const (
	dialTimeout = time.Second
	sqlTimeout  = 10 * time.Second
)

// stream runs SQL statements over libSQL's Hrana protocol. It sends consecutive statements to different
// nodes, round-robin.
type stream struct {
	nodes    []*api.Client
	next     int
	database string
	baton    string
}

// newStream returns a stream to the nodes at the comma-separated addresses. The stream authenticates with
// the token in tokenFile.
func newStream(addresses, tokenFile, db string) (*stream, error) {
	token, err := api.ReadToken(tokenFile)
	if err != nil {
		return nil, err
	}
	client := &http.Client{Transport: &http.Transport{DialContext: (&net.Dialer{Timeout: dialTimeout}).DialContext}}
	s := &stream{database: strings.TrimSuffix(filepath.Base(db), ".db")}
	for address := range strings.SplitSeq(addresses, ",") {
		s.nodes = append(s.nodes, &api.Client{Address: address, Token: token, HTTP: client})
	}
	return s, nil
}

// exec runs a statement and returns a [*remoteError] if the request or the statement fails. It ignores a failed
// ROLLBACK, because the transaction cannot take effect without a COMMIT anyway.
func (s *stream) exec(query string, args ...any) error {
	if strings.HasPrefix(query, "BEGIN") {
		s.baton = "" // abandon any transaction that is still open
	}
	statement := &hrana.Stmt{SQL: &query}
	for _, arg := range args {
		statement.Args = append(statement.Args, hrana.ValueOf(arg))
	}
	pipeline, err := json.Marshal(hrana.Pipeline{Baton: s.baton,
		Requests: []hrana.Request{{Type: "execute", Stmt: statement}}})
	if err != nil {
		return err
	}
	var response struct {
		Baton   string
		Results []struct{ Error *hrana.Error }
	}
	body, err := s.send(pipeline)
	if err == nil {
		err = json.Unmarshal(body, &response)
	}
	refused := new(api.Error)
	switch {
	case query == "ROLLBACK":
		return nil
	case errors.As(err, &refused):
		return &remoteError{message: refused.Message}
	case err != nil || len(response.Results) != 1:
		return &remoteError{message: "no answer has come", outcomeUnknown: true}
	}
	s.baton = response.Baton
	if e := response.Results[0].Error; e != nil {
		return &remoteError{message: e.Message, outcomeUnknown: e.Code == hrana.OutcomeUnknown}
	}
	return nil
}

// send sends an encoded Hrana request to the next node in turn, skipping nodes that it cannot connect to.
// It returns the response body.
func (s *stream) send(pipeline []byte) (body []byte, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), sqlTimeout)
	defer cancel()
	for range s.nodes {
		s.next++
		body, err = s.nodes[s.next%len(s.nodes)].SQL(ctx, s.database, pipeline, "majority", 0)
		if unreached := new(net.OpError); !errors.As(err, &unreached) || unreached.Op != "dial" {
			return body, err
		}
	}
	return nil, &api.Error{Message: err.Error()}
}

// runExec adds rows to the table "register" through the SQL function lsnode_exec, which works whether the
// local node is the primary or a follower.
func runExec(ctx context.Context, r *run) error {
	return r.write(ctx, func(w *writer, seq int64) error { return w.execute(seq, w.payload(20+w.rng.IntN(200))) })
}

// addRow is the SQL that inserts one test row. Running it twice for the same row corrupts that row on purpose,
// so that the test detects the duplicate execution.
const addRow = `INSERT INTO register(worker, seq, payload, crc) VALUES(?, ?, ?, ?) ON CONFLICT DO UPDATE SET payload=x'', crc=0`

// execute adds one row through the SQL function lsnode_exec, which runs the insert on the primary. When that
// function returns, the row should already have been replicated to this host's database. If a query does not
// find the row there, execute increments [Report.Unseen].
func (w *writer) execute(seq int64, payload []byte) error {
	crc := oracle.Sum(payload)
	if err := w.log.Intend(seq, crc, Clock()); err != nil {
		return err
	}
	result, there := 0, 0
	if err := w.row("SELECT lsnode_exec(?, ?, ?, ?, ?)", &result, addRow, w.worker, seq, payload, int64(crc)); err != nil {
		e := &remoteError{err.Error(), isCode(err, sqlite3.ErrWarning)}
		if e.outcomeUnknown {
			return e
		}
		if isDiscarded(e) {
			return errors.Join(e, w.log.Discarded(seq))
		}
		return errors.Join(e, w.log.Aborted(seq))
	}
	if err := w.row("SELECT count(*) FROM register WHERE worker=? AND seq=?", &there, w.worker, seq); err != nil ||
		there == 0 {
		w.report.Unseen++
	}
	return w.committed(seq)
}
