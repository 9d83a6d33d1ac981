package httpapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/lsnode/lsnode/internal/core/health"
	"github.com/lsnode/lsnode/internal/core/httpwire"
	"github.com/lsnode/lsnode/internal/core/units"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/walstream"
)

// Defaults and the maximum for a request's timeout parameter.
const (
	defaultTimeout    = 5 * time.Second
	maxTimeout        = time.Hour
	changeTimeout     = 30 * time.Second // default for administrative requests, such as a verification
	switchoverTimeout = time.Minute      // default for a switchover, which waits for the running job and for the application
)

// livez is the liveness probe. It always responds with 200.
func (s *Server) livez(w http.ResponseWriter, _ *http.Request) {
	writeJSON(w, http.StatusOK, map[string]string{"status": "ok"})
}

func (s *Server) readyz(w http.ResponseWriter, _ *http.Request) {
	if err := s.cfg.Backend.Ready(); err != nil {
		body := httpwire.ErrorBody{Error: err.Error()}
		if e := new(api.Error); errors.As(err, &e) {
			body.Unmade = e.Unmade
		}
		writeJSON(w, http.StatusServiceUnavailable, body)
		return
	}
	writeJSON(w, http.StatusOK, map[string]string{"status": "ready"})
}

// primary is the probe with which load balancers find the node that accepts writes.
func (s *Server) primary(w http.ResponseWriter, r *http.Request) {
	st := s.cfg.Backend.Status(r.Context())
	if st.Role != api.RolePrimary {
		writeError(w, http.StatusServiceUnavailable, fmt.Sprintf("%s is %s, %s", st.Node, st.Role, describePrimary(st)))
		return
	}
	// The application would write to a new file beneath the mount point, which the volume later hides.
	waiting := slices.IndexFunc(st.Databases, func(d api.Database) bool { return d.ErrorCode == api.CodeAwaitsVolume })
	if waiting >= 0 && !slices.ContainsFunc(st.Databases, func(d api.Database) bool { return d.State.Served() }) {
		writeError(w, http.StatusServiceUnavailable, st.Databases[waiting].Name+" is "+health.AwaitsVolume)
		return
	}
	writeJSON(w, http.StatusOK, map[string]any{"node": st.Node, "epoch": st.Epoch})
}

func describePrimary(st api.Status) string {
	if st.Primary == "" {
		return "no primary is known"
	}
	return "the primary is " + st.Primary
}

// replica is the probe with which load balancers find followers to read from.
func (s *Server) replica(w http.ResponseWriter, r *http.Request) {
	maxLag, err := durationParam(r, "max_lag", -1)
	if err != nil {
		writeError(w, http.StatusBadRequest, err.Error())
		return
	}
	st := s.cfg.Backend.Status(r.Context())
	if err := s.checkReplica(st, maxLag); err != nil {
		writeError(w, http.StatusServiceUnavailable, err.Error())
		return
	}
	writeJSON(w, http.StatusOK, map[string]any{"node": st.Node, "lag_ms": worstLag(st)})
}

// checkReplica returns why the node is unfit for reads, or nil. A negative maxLag sets no limit.
func (s *Server) checkReplica(st api.Status, maxLag time.Duration) error {
	if st.Role != api.RoleFollower {
		return fmt.Errorf("%s is %s, not a follower", st.Node, st.Role)
	}
	all, judge := s.conditions(st)
	if len(all) == 0 {
		return fmt.Errorf("%s has no database yet", st.Node)
	}
	if err := judge.Serving(all); err != nil || maxLag < 0 {
		return err
	}
	return health.Current(all, maxLag)
}

// conditions returns the conditions of a follower's databases. Without [Config.Health], each database is required.
func (s *Server) conditions(st api.Status) (all []health.Condition, _ *health.Judge) {
	if s.cfg.Health != nil {
		return s.cfg.Health()
	}
	for _, db := range st.Databases {
		c := health.Condition{Name: db.Name, LagUnknown: db.LagUnknown,
			Lag: max(time.Duration(db.LagMS*float64(time.Millisecond)), db.Unconfirmed)}
		if db.State != api.StateStreaming {
			c.Err = fmt.Errorf("database %s is %s, not streaming", db.Name, db.State)
		}
		all = append(all, c)
	}
	return all, new(health.Judge)
}

func worstLag(st api.Status) float64 {
	worst := 0.0
	for _, db := range st.Databases {
		worst = max(worst, db.LagMS)
	}
	return worst
}

func (s *Server) wait(w http.ResponseWriter, r *http.Request) {
	name := r.PathValue("name")
	pos, err := walstream.ParseBookmark(r.URL.Query().Get("bookmark"))
	if err != nil {
		writeError(w, http.StatusBadRequest, "bookmark: "+err.Error())
		return
	}
	timeout, err := durationParam(r, "timeout", defaultTimeout)
	if err != nil {
		writeError(w, http.StatusBadRequest, err.Error())
		return
	}
	release, ok := s.acquireWaitSlot(w, "wait for "+name)
	if !ok {
		return
	}
	defer release()
	ctx, cancel := context.WithTimeout(r.Context(), timeout)
	defer cancel()
	switch err := s.cfg.Backend.Wait(ctx, name, pos); {
	case err == nil:
		writeJSON(w, http.StatusOK, api.Reached{Bookmark: pos.Bookmark(), TXID: pos.TXID.String()})
	case rejectRevoked(w, r):
	case errors.Is(err, context.DeadlineExceeded):
		writeError(w, http.StatusGatewayTimeout, fmt.Sprintf("transaction %s of %s is not visible within %s", pos.TXID, name,
			timeout))
	default:
		writeError(w, statusCodeOf(err), err.Error())
	}
}

// acquireWaitSlot reserves one of the MaxWaits slots for long-running requests, and returns a function that
// releases it. If no slot is free, it responds with 503 and returns false.
func (s *Server) acquireWaitSlot(w http.ResponseWriter, what string) (release func(), ok bool) {
	if s.waiting.Add(1) <= int64(s.cfg.MaxWaits) {
		return func() { s.waiting.Add(-1) }, true
	}
	s.waiting.Add(-1)
	w.Header().Set("Retry-After", "1")
	writeError(w, http.StatusServiceUnavailable, fmt.Sprintf("%s: too many requests are waiting (limit %d); retry later",
		what, s.cfg.MaxWaits))
	return nil, false
}

func (s *Server) switchover(w http.ResponseWriter, r *http.Request) {
	s.runChangeWithin(w, r, switchoverTimeout, func(ctx context.Context) (any, error) {
		to := r.URL.Query().Get("to")
		if err := s.cfg.Backend.Switchover(ctx, to); err != nil {
			return nil, err
		}
		st := s.cfg.Backend.Status(r.Context())
		return api.Switched{Primary: cmp.Or(st.Primary, to), Epoch: st.Epoch}, nil
	})
}

func (s *Server) verify(w http.ResponseWriter, r *http.Request) {
	s.runChange(w, r, func(ctx context.Context) (any, error) {
		return s.cfg.Backend.Verify(ctx, r.PathValue("name"), r.URL.Query().Get("deep") == "true")
	})
}

func (s *Server) remove(w http.ResponseWriter, r *http.Request) {
	node := r.URL.Query().Get("node")
	if node == "" {
		writeError(w, http.StatusBadRequest, "remove: specify the node with ?node=NAME")
		return
	}
	if r.URL.Query().Get("force") != "true" {
		for _, m := range s.cfg.Backend.Status(r.Context()).Nodes {
			if (m.Name == node || m.ID == node) && m.Voter && m.Alive {
				writeError(w, http.StatusConflict, fmt.Sprintf("remove %s: the node is a live voter, "+
					"and remove is meant for dead nodes; "+
					"run lsnode leave on its host, or lsnode remove --force here (force=true)", m.Name))
				return
			}
		}
	}
	s.runChange(w, r, func(ctx context.Context) (any, error) { return struct{}{}, s.cfg.Backend.Remove(ctx, node) })
}

// runChange runs an administrative operation, limited by the request's timeout, and writes the response. Once
// started, the operation continues even if the client disconnects or its token is revoked. Stopping halfway
// through, say, a switchover would do more harm than finishing it.
func (s *Server) runChange(w http.ResponseWriter, r *http.Request, do func(context.Context) (resp any, err error)) {
	s.runChangeWithin(w, r, changeTimeout, do)
}

// runChangeWithin is [Server.runChange] with another default timeout.
func (s *Server) runChangeWithin(w http.ResponseWriter, r *http.Request, defaultTimeout time.Duration,
	do func(context.Context) (resp any, err error)) {
	timeout, err := durationParam(r, "timeout", defaultTimeout)
	if err != nil {
		writeError(w, http.StatusBadRequest, err.Error())
		return
	}
	if rejectRevoked(w, r) { // the token may have been revoked while the body was being read
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), timeout)
	defer cancel()
	resp, err := do(ctx)
	if err != nil {
		writeError(w, statusCodeOf(err), err.Error())
		return
	}
	writeJSON(w, http.StatusOK, resp)
}

// durationParam parses a query parameter such as "1.5s" as a duration between 0 and maxTimeout. It returns
// defaultValue if the parameter is absent.
func durationParam(r *http.Request, name string, defaultValue time.Duration) (time.Duration, error) {
	text := r.URL.Query().Get(name)
	if text == "" {
		return defaultValue, nil
	}
	d, err := units.ParseDuration(text)
	if err != nil || d < 0 || d > maxTimeout {
		return 0, fmt.Errorf("%s=%s: expected a duration from 0s to %s, such as 500ms or 5s", name, text, maxTimeout)
	}
	return d, nil
}
