package sql

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"sync"
	"time"

	"github.com/lsnode/lsnode/cluster/mux"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/internal/host/listener"
	"github.com/lsnode/lsnode/node/internal/replication/role"
	"github.com/lsnode/lsnode/node/internal/sql/worker"
	"github.com/lsnode/lsnode/node/sql/hrana"
	"github.com/lsnode/lsnode/walstream"
)

const (
	// catchUp is how long a read waits for the copy here before it goes to the primary.
	catchUp = 250 * time.Millisecond
	// hold is how long a request is kept while no primary takes it, and how long a majority, or the next
	// primary's word, is waited for.
	hold = 10 * time.Second
	// visible is how long an answer waits for the copy here to show what was written.
	visible = time.Second
	// starting is for how long a node may speak no SQL yet that was just started.
	starting = time.Second
	// look is how often it is looked whether there is a primary now.
	look = 20 * time.Millisecond
	// keptConns is how many connections to another node are kept without a request.
	keptConns = 16
	// maxReadIdle is an upper bound on how long the worker keeps an idle read transaction by default.
	maxReadIdle = time.Minute
)

// Host is what the node does with a commit. Its methods are those of [extension.Node].
type Host interface {
	Sync(ctx context.Context, database string) (api.Synced, error)
	Confirm(ctx context.Context, database string, begun int64) (bookmark string, err error)
	Archived(ctx context.Context, database string) error
}

// SQL is one node's. It is safe for concurrent use.
type SQL struct {
	*role.Roles
	host Host

	worker worker.Worker
	there  *http.Transport // to other nodes; the host of a URL is a node's ID
	conns  *listener.Inbox // of other nodes
	began  time.Time

	mu      sync.Mutex
	handled map[string]*handled // requests of other nodes, by their number; guarded by mu
}

var _ api.SQL = (*SQL)(nil)

// outcome is what a node has made of a request.
type outcome struct {
	body []byte
	rows io.ReadCloser      // in place of it, as in [worker.Answer]
	at   walstream.Position // that a reader of the answer has seen; zero: not known
	// confirm returns once what was committed is where it is to be; nil: nothing was committed.
	confirm func(ctx context.Context) error
}

// errRefused says that a node has done nothing of a request, and another one may.
var errRefused = errors.New("nothing was done")

// New returns a node's. command starts the worker, or is empty.
func New(r *role.Roles, host Host, command []string) *SQL {
	m := r.Metrics
	s := &SQL{
		Roles: r, host: host,
		worker: worker.Worker{Command: command, Group: r.Shared.Guard.Worker, Output: os.Stderr, Started: m.SQLWorkers.Inc},
		conns:  listener.NewInbox(), began: time.Now(), handled: map[string]*handled{},
	}
	s.there = &http.Transport{
		DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
			node, _, _ := net.SplitHostPort(address)
			return s.Cluster.Dial(ctx, node, Protocol)
		},
		DisableCompression: true, MaxIdleConnsPerHost: keptConns, IdleConnTimeout: time.Minute,
	}
	for _, result := range results { // present before the first request, so that a rate sees it
		m.SQLRequests.WithLabelValues(result)
	}
	return s
}

// What requests come to, in metrics.
const (
	resultRead    = "read"
	resultWritten = "written"
	resultRefused = "refused" // nothing was done
	resultLost    = "lost"    // with a primary: nothing is left of it
	resultUnknown = "unknown"
)

var results = []string{resultRead, resultWritten, resultRefused, resultLost, resultUnknown}

func (s *SQL) count(result string) { s.Metrics.SQLRequests.WithLabelValues(result).Inc() }

// Do implements [api.SQL].
func (s *SQL) Do(ctx context.Context, q api.SQLRequest) (none api.SQLAnswer, err error) {
	p, err := q.Form.Read(q.Pipeline)
	if err == nil && q.Form != hrana.FormPipeline {
		q.Pipeline, err = json.Marshal(p)
	}
	if err != nil {
		return none, &api.SQLError{Status: http.StatusBadRequest, Code: hrana.BadRequest,
			Message: fmt.Sprintf("read request: %v", err)}
	}
	out, err := s.route(ctx, q, p)
	refusal, result := new(api.SQLError), resultRead
	switch {
	case errors.As(err, &refusal):
		s.count(resultRefused)
		return none, err
	case err != nil:
		return s.fail(q, p, unknown(err))
	case out.confirm != nil:
		if lost := s.confirmed(ctx, q, out); lost != nil {
			return s.fail(q, p, lost)
		}
		result = resultWritten
		s.show(ctx, q, out.at)
	}
	s.count(result)
	if out.rows != nil {
		return api.SQLAnswer{Rows: out.rows, At: out.at}, nil
	}
	was, is := hrana.IndexText(uint64(out.at.TXID))
	return api.SQLAnswer{
		Body: bytes.ReplaceAll(out.body, was, is), At: out.at,
		Continued: p.Baton, Open: openBaton(out.body), OpenFor: max(q.Time, s.Config.SQLIdle, maxReadIdle),
	}, nil
}

// openBaton returns the baton of a response if it belongs to an open transaction, and "" otherwise. The baton is the
// first field of the response, so the rows are not parsed.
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

// fail answers each part of a pipeline with the same error.
func (s *SQL) fail(q api.SQLRequest, p *hrana.Pipeline, e *hrana.Error) (api.SQLAnswer, error) {
	s.count(map[bool]string{true: resultUnknown, false: resultLost}[e.Code == hrana.OutcomeUnknown])
	failed := p.Failed(e)
	body, err := q.Form.Write(&failed, nil)
	return api.SQLAnswer{Body: body}, err
}

// route brings a request to where it can be run. After an error that is no [api.SQLError] it may have been.
func (s *SQL) route(ctx context.Context, q api.SQLRequest, p *hrana.Pipeline) (*outcome, error) {
	self, baton := s.Cluster.Self(), hrana.ParseBaton(p.Baton)
	run := func(node string) (*outcome, error) {
		if node == self {
			return s.here(ctx, q, baton.Transaction)
		}
		return s.at(ctx, node, q, baton.Transaction)
	}
	first := self
	if baton.Node != "" && s.Cluster.Alive(baton.Node) {
		first = baton.Node
	}
	if first != self || baton.Node == self || s.caughtUp(ctx, q, p.Seen()) {
		if out, err := run(first); !errors.Is(err, errRefused) {
			return out, err
		}
	}
	return atPrimary(ctx, s, run)
}

// atPrimary has the primary do something, and the next one if that refuses.
func atPrimary[T any](ctx context.Context, s *SQL, do func(primary string) (T, error)) (got T, err error) {
	held, cancel := context.WithTimeout(ctx, hold)
	defer cancel()
	tick := time.NewTicker(look)
	defer tick.Stop()
	began := time.Now()
	why := errors.New("no primary is known")
	for {
		if primary := s.Primary(); primary != "" {
			if got, err = do(primary); !errors.Is(err, errRefused) {
				return got, err
			}
			if errors.Is(err, mux.ErrProtocol) && time.Since(began) > starting {
				return got, &api.SQLError{Status: http.StatusServiceUnavailable, Code: hrana.NoPrimary,
					Message: fmt.Sprintf("the primary, %s, runs an earlier version of lsnode, "+
						"which takes no SQL from other nodes, and nothing was done: upgrade it", s.Cluster.NameOf(primary))}
			}
			why = err
		}
		select {
		case <-tick.C:
		case <-held.Done():
			return got, &api.SQLError{Status: http.StatusServiceUnavailable, Code: hrana.NoPrimary,
				Message: fmt.Sprintf("no primary has taken this within %s, and nothing was done: %v: try again", hold, why)}
		}
	}
}

// caughtUp tells whether the copy here has what the client has seen, or soon has.
func (s *SQL) caughtUp(ctx context.Context, q api.SQLRequest, txid uint64) bool {
	d := s.Databases.Known(q.Database)
	if d == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, catchUp)
	defer cancel()
	if !q.Seen.IsZero() && s.Databases.Wait(ctx, q.Database, q.Seen) != nil {
		return false
	}
	for {
		shown, advanced := d.Progress.Position()
		if shown.IsZero() || uint64(shown.TXID) >= txid {
			return !shown.IsZero()
		}
		select {
		case <-advanced:
		case <-ctx.Done():
			return false
		}
	}
}

// show waits until readers here see what was written. It has been, so an error changes nothing.
func (s *SQL) show(ctx context.Context, q api.SQLRequest, at walstream.Position) {
	if at.IsZero() || s.Databases.Known(q.Database) == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(q.Visible, visible))
	defer cancel()
	_ = s.Databases.Wait(ctx, q.Database, at)
}
