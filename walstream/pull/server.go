package pull

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"net"
	"os"
	"time"

	"github.com/lsnode/lsnode/walstream"
)

// Log is the part of a node's transaction log that the server uses. *txlog.Log implements it.
type Log interface {
	// Databases returns the names of the databases in the log.
	Databases() []string
	// First returns the position before the oldest retained transaction. It is zero if the log is complete from
	// the beginning.
	First(db string) walstream.Position
	// Last returns the position after the newest transaction, or zero if there is none.
	Last(db string) walstream.Position
	// Durable returns the position after the newest transaction that is synced to disk.
	Durable(db string) walstream.Position
	// Records iterates over the records of all transactions after a position, up to the current end of the log.
	// It may yield txlog.ErrTruncated or txlog.ErrNotOnTimeline.
	Records(db string, after walstream.Position) iter.Seq2[[]byte, error]
	// Notify returns a channel that is closed at the next change to the log of db, such as an append. Deleting
	// old log segments does not count as a change.
	Notify(db string) <-chan struct{}
}

// Snapshot is a view of a database at one position. The server reads from it the pages that a peer's replica
// lacks. Concurrent writes must not change the view while it is open.
type Snapshot struct {
	Position walstream.Position
	// Time is when the snapshot was taken or when its newest transaction was committed. It may be zero.
	Time      time.Time
	PageSize  uint32
	PageCount uint32
	// Sums holds the checksum of every page in the snapshot.
	Sums Sums
	// ReadPages fills buf with consecutive pages. The first argument is the page number to start at.
	ReadPages func(first uint32, buf []byte) error
	// Close releases the snapshot. It is called once.
	Close func() error
}

// SnapshotIn returns a snapshot backed by f, which must hold the whole database as of the transaction with
// header h. Closing the snapshot closes f.
func SnapshotIn(f *os.File, h walstream.Header, sums Sums) *Snapshot {
	return &Snapshot{
		Position: h.Post, Time: h.Time, PageSize: h.PageSize, PageCount: h.PageCount, Sums: sums, Close: f.Close,
		ReadPages: func(first uint32, buf []byte) error {
			_, err := f.ReadAt(buf, int64(first-1)*int64(h.PageSize))
			return err
		},
	}
}

// ServerConfig configures a [Server].
type ServerConfig struct {
	// Log is this node's log. Required.
	Log Log
	// Snapshot opens a snapshot of a database, from which the server sends a peer the pages that it lacks. An
	// error is passed on to the peer, which can recognize ErrUnknownDatabase and ErrBusy with errors.Is.
	// Required.
	Snapshot func(ctx context.Context, db string) (*Snapshot, error)
	// Delta, if set, returns the encoded delta of the transaction that starts at a position, or nil. Package stream's
	// Publisher retains such deltas.
	Delta func(db string, after walstream.Position) []byte
	// Stall is the timeout for sending or receiving one frame. The default is 30s.
	Stall time.Duration
	// PingInterval is how often the server pings a client that follows the log ([Since.Follow]). A client that
	// does not respond for twice the Stall timeout is disconnected. The default is 5s.
	PingInterval time.Duration
	// MaxRepairs limits how many requests for database pages ([Client.Repair]) are served concurrently. The
	// default is 4.
	MaxRepairs int
	// SnapshotAge limits how long a database snapshot stays open for a peer that fetches pages with
	// [Client.Repair]. An open snapshot prevents the WAL from restarting. The default is 1m.
	//
	// When the snapshot expires, the peer resumes with a new one, and must also fetch the pages that changed
	// meanwhile. To let the peer finish on a busy database, each expiry doubles its limit, up to 256 times
	// SnapshotAge.
	SnapshotAge time.Duration
	// Logger receives reports of failed requests. By default nothing is logged.
	Logger *slog.Logger
}

// Server handles other nodes' requests for log records and pages, using this node's log and databases. It
// keeps no state between requests.
type Server struct {
	cfg     ServerConfig
	repairs chan struct{} // semaphore with one token per Client.Repair request being served
}

// NewServer returns a server. It does not listen or start any goroutine.
func NewServer(cfg ServerConfig) (*Server, error) {
	if cfg.Log == nil || cfg.Snapshot == nil {
		return nil, errors.New("create pull server: log or snapshots missing")
	}
	cfg.Stall = cmp.Or(cfg.Stall, 30*time.Second)
	cfg.PingInterval = cmp.Or(cfg.PingInterval, 5*time.Second)
	cfg.MaxRepairs = cmp.Or(cfg.MaxRepairs, 4)
	cfg.SnapshotAge = cmp.Or(cfg.SnapshotAge, time.Minute)
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	return &Server{cfg: cfg, repairs: make(chan struct{}, cfg.MaxRepairs)}, nil
}

// Serve handles the requests on an accepted connection and then closes it. It returns after the last response,
// when the peer disconnects or stalls, or when ctx is done. If a request fails, Serve returns the error and
// also sends it to the peer, provided that the connection is still open.
func (s *Server) Serve(ctx context.Context, conn net.Conn) error {
	defer conn.Close()
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	defer stop()
	l := newLink(conn, s.cfg.Stall)
	more, err := s.serveRequest(ctx, l)
	for more && err == nil {
		more, err = s.serveRequest(ctx, l)
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if err == nil || isDisconnect(err) {
		return nil
	}
	_ = l.sendNow(frameError, encodeError(err)) // best effort: the peer may have disconnected
	s.cfg.Logger.Debug("pull request failed", "peer", conn.RemoteAddr(), "error", err)
	return fmt.Errorf("serve %s: %w", conn.RemoteAddr(), err)
}

// isDisconnect reports whether err means that the connection was closed, either locally or by the peer
// between two frames.
func isDisconnect(err error) bool {
	return errors.Is(err, errPeerClosed) || errors.Is(err, net.ErrClosed)
}

// serveRequest handles one request, and reports whether the connection can carry another request.
func (s *Server) serveRequest(ctx context.Context, l *link) (more bool, err error) {
	if err := negotiateVersion(l); err != nil {
		return false, err
	}
	t, payload, err := l.receive(maxControl)
	if err != nil {
		return false, err
	}
	switch t {
	case frameHeads:
		return false, s.heads(l)
	case frameSince, frameBacklog, frameMerge:
		q, err := decodeSince(payload)
		switch {
		case err != nil:
			return false, fmt.Errorf("%w: %w", ErrRefused, err)
		case s.cfg.Log.Last(q.database).IsZero():
			return false, fmt.Errorf("%w: %s", ErrUnknownDatabase, q.database)
		case t == frameBacklog:
			return true, s.backlog(ctx, l, q)
		case t == frameMerge:
			return true, s.merge(ctx, l, q)
		}
		return !q.follow, s.since(ctx, l, q)
	case frameRepair:
		q, err := decodeRepair(payload)
		if err != nil {
			return false, fmt.Errorf("%w: %w", ErrRefused, err)
		}
		return false, s.repair(ctx, l, q)
	default:
		return false, fmt.Errorf("%w: frame of type %d is not a request", ErrRefused, t)
	}
}

// negotiateVersion reads the client's hello and responds with the protocol version to use.
func negotiateVersion(l *link) error {
	payload, err := l.expect(frameHello, maxControl)
	if err != nil {
		return err
	}
	from, to, err := decodeHello(payload)
	switch {
	case err != nil:
		return fmt.Errorf("%w: %w", ErrRefused, err)
	case from > protocolVersion || to < protocolVersion:
		return fmt.Errorf("%w: pull protocol %d to %d, but this node uses %d; upgrade the older node", walstream.ErrVersion,
			from, to, protocolVersion)
	}
	return l.sendNow(frameHello, encodeHello(protocolVersion, protocolVersion))
}

func (s *Server) heads(l *link) error {
	for _, db := range s.cfg.Log.Databases() {
		h := Head{Database: db, First: s.cfg.Log.First(db), Last: s.cfg.Log.Last(db), Durable: s.cfg.Log.Durable(db)}
		if err := l.send(frameHead, h.encode()); err != nil {
			return err
		}
	}
	return l.sendNow(frameEnd, nil)
}
