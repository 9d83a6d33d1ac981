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
	// catchUpTimeout is how long a request waits for the local replica to apply the commits that the client has
	// seen. After that, the request is sent to the primary.
	catchUpTimeout = 250 * time.Millisecond
	// primaryTimeout limits each wait on the cluster: for a primary to accept a request, for a quorum, and for
	// the next primary to report on a commit.
	primaryTimeout = 10 * time.Second
	// visibleTimeout is how long, by default, a response waits for the local replica to apply the write.
	visibleTimeout = time.Second
	// startupGrace is how long to retry a primary that rejects the SQL protocol, as one that has just started
	// may do. After that, it is assumed to run an older version.
	startupGrace = time.Second
	// pollInterval is how often to check for a primary.
	pollInterval = 20 * time.Millisecond
	// maxIdleConns is the number of idle connections retained per peer.
	maxIdleConns = 16
	// maxReadIdle is an upper bound on how long, with default settings, the worker keeps an idle read
	// transaction open.
	maxReadIdle = time.Minute
)

// Host is the part of the node that waits for commits to become durable. Sync and Confirm wait for a
// quorum, and Archived waits for the archive. Confirm's parameter begun is the [dbfile.Clock] time at which
// the earliest commit to confirm started.
type Host interface {
	Sync(ctx context.Context, database string) (api.Synced, error)
	Confirm(ctx context.Context, database string, begun int64) (bookmark string, err error)
	Archived(ctx context.Context, database string) error
}

// Service routes client SQL to the local replica or to the primary. It is safe for concurrent use.
type Service struct {
	*role.Roles
	host Host

	worker    worker.Worker
	transport *http.Transport // connects to peers; the host in a URL is a node ID
	conns     *listener.Inbox // incoming connections from peers
	began     time.Time

	mu           sync.Mutex
	peerRequests map[string]*peerRequest // forwarded requests by request number; guarded by mu
}

var _ api.SQL = (*Service)(nil)

// outcome is the result of running a request on some node.
type outcome struct {
	body []byte
	rows io.ReadCloser      // rows that are streamed as they are produced; if set, body is unused
	at   walstream.Position // database position that the response reflects; zero if unknown
	// confirm blocks until the commit is as durable as requested. It is nil if nothing was committed.
	confirm func(ctx context.Context) error
}

// errRefused means that a request had no effect and may be retried on another node.
var errRefused = errors.New("nothing was done")

// New returns the SQL service of a node. command is the worker's command line; if it is empty, the node
// cannot run SQL itself.
func New(r *role.Roles, host Host, command []string) *Service {
	m := r.Metrics
	s := &Service{
		Roles: r, host: host,
		worker: worker.Worker{Command: command, Group: r.Shared.Guard.Worker, Output: os.Stderr, Started: m.SQLWorkers.Inc},
		conns:  listener.NewInbox(), began: time.Now(), peerRequests: map[string]*peerRequest{},
	}
	s.transport = &http.Transport{
		DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
			node, _, _ := net.SplitHostPort(address)
			return s.Cluster.Dial(ctx, node, Protocol)
		},
		DisableCompression: true, MaxIdleConnsPerHost: maxIdleConns, IdleConnTimeout: time.Minute,
	}
	for _, result := range results { // Create each counter at zero, so that Prometheus's rate() counts the first request.
		m.SQLRequests.WithLabelValues(result)
	}
	return s
}

// Values of the result label in the request metric.
const (
	resultRead    = "read"
	resultWritten = "written"
	resultRefused = "refused" // the request had no effect
	resultLost    = "lost"    // the commit was lost in a failover
	resultUnknown = "unknown"
)

var results = []string{resultRead, resultWritten, resultRefused, resultLost, resultUnknown}

func (s *Service) count(result string) { s.Metrics.SQLRequests.WithLabelValues(result).Inc() }

// Do runs a client's SQL request on the local replica or on the primary, and waits until any commit is as
// durable as requested. It implements [api.SQL].
func (s *Service) Do(ctx context.Context, q api.SQLRequest) (none api.SQLAnswer, err error) {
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
		return s.fail(q, p, outcomeUnknown(err))
	case out.confirm != nil:
		if lost := s.awaitDurable(ctx, q, out); lost != nil {
			return s.fail(q, p, lost)
		}
		result = resultWritten
		s.awaitVisible(ctx, q, out.at)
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

// fail returns a response in which every request of p failed with e.
func (s *Service) fail(q api.SQLRequest, p *hrana.Pipeline, e *hrana.Error) (api.SQLAnswer, error) {
	s.count(map[bool]string{true: resultUnknown, false: resultLost}[e.Code == hrana.OutcomeUnknown])
	failed := p.Failed(e)
	body, err := q.Form.Write(&failed, nil)
	return api.SQLAnswer{Body: body}, err
}

// route picks a node and runs the request there. If the client's baton (stream handle) names a live node,
// route tries that node first. Otherwise it tries the local replica, provided that the replica has every
// commit that the client has seen. If there is no such node or it refuses, route uses the primary.
//
// After an error other than [api.SQLError], the request may or may not have taken effect.
func (s *Service) route(ctx context.Context, q api.SQLRequest, p *hrana.Pipeline) (*outcome, error) {
	self, baton := s.Cluster.Self(), hrana.ParseBaton(p.Baton)
	run := func(node string) (*outcome, error) {
		if node == self {
			return s.runLocal(ctx, q, baton.Transaction)
		}
		return s.forward(ctx, node, q, baton.Transaction)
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

// atPrimary calls the callback with the current primary's node ID. While there is no primary or the
// callback returns errRefused, it retries for up to primaryTimeout, and then returns a NO_PRIMARY error.
func atPrimary[T any](ctx context.Context, s *Service, do func(primary string) (T, error)) (got T, err error) {
	held, cancel := context.WithTimeout(ctx, primaryTimeout)
	defer cancel()
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	began := time.Now()
	why := errors.New("no primary is known")
	for {
		if primary := s.Primary(); primary != "" {
			if got, err = do(primary); !errors.Is(err, errRefused) {
				return got, err
			}
			if errors.Is(err, mux.ErrProtocol) && time.Since(began) > startupGrace {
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
				Message: fmt.Sprintf("no primary has taken this within %s, and nothing was done: %v: try again", primaryTimeout, why)}
		}
	}
}

// caughtUp reports whether the local replica has every commit that the client has seen, as given by q.Seen
// and txid. It waits up to catchUpTimeout for them.
func (s *Service) caughtUp(ctx context.Context, q api.SQLRequest, txid uint64) bool {
	d := s.Databases.Known(q.Database)
	if d == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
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

// awaitVisible waits until the local replica has applied a write. A timeout is ignored, because the write
// has already succeeded.
func (s *Service) awaitVisible(ctx context.Context, q api.SQLRequest, at walstream.Position) {
	if at.IsZero() || s.Databases.Known(q.Database) == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(q.Visible, visibleTimeout))
	defer cancel()
	_ = s.Databases.Wait(ctx, q.Database, at)
}
