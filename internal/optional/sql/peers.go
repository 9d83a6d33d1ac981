package sql

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/lsnode/lsnode/internal/core/httpapi"
	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/internal/optional/sql/prescan"
	"github.com/lsnode/lsnode/internal/optional/sql/worker"
	"github.com/lsnode/lsnode/internal/sys/budget"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/api/hrana"
	"github.com/lsnode/lsnode/walstream"
)

// Protocol names the HTTP protocol with which nodes forward SQL over the node-to-node port.
//
//	POST /run     runs a list of SQL requests, at most once per request number
//	POST /again   returns the outcome of a request after a broken connection;
//	              a request that has not arrived yet is barred from running
//	POST /cancel  interrupts a request and returns its outcome like /again
//	GET  /keeps   reports whether a request's commits are part of this primary's history
//
// The primary sends the commit's position and the response body before it waits for a quorum. The forwarding
// node thus knows the position even if the primary dies during the wait. If the wait fails, the primary reports
// that in an HTTP trailer.
//
// A body longer than [worker.MaxChunk] is not buffered by the forwarding node. The client could then see a
// successful result before the trailer reports a failure. For such a body, the primary therefore waits for the
// quorum first and sets the Lsnode-Confirmed header.
const Protocol = "lsnode-sql/1"

// HTTP headers used between nodes.
const (
	headerAt     = "Lsnode-At"     // position to report to the client, encoded as a bookmark
	headerLength = "Lsnode-Length" // length of the body
	// headerCommitted is set on a response if the forwarded SQL committed a transaction. It does not imply that
	// the commit is durable yet. The value is a TXID that precedes the request's commits, or "true" in earlier
	// versions.
	headerCommitted   = "Lsnode-Committed"
	headerUnconfirmed = "Lsnode-Unconfirmed" // Trailer with the reason that durability could not be confirmed.
	// headerConfirmed is set if a commit was already as durable as the client requested when the primary sent
	// the response. Without this header, the primary waits for durability after sending the body, and reports
	// any failure in an HTTP trailer.
	headerConfirmed = "Lsnode-Confirmed"
	headerRows      = "Lsnode-Rows" // The body is a cursor's rows or a dump, streamed as it is produced.
	headerCode      = "Lsnode-Code" // error code of a request that had no effect
)

const (
	// drainTimeout is how long a handover waits for open transactions.
	drainTimeout = 2 * time.Second
	// interruptWait is the timeout for asking another node to cancel a forwarded request.
	interruptWait = time.Second
	// stallTimeout is how long another node may stop reading a streamed response. It exceeds the HTTP API's
	// timeout for stalled clients, because that node reads at its client's pace.
	stallTimeout = time.Minute
	// livenessInterval is how often to check that the target of a forwarded request is still alive.
	livenessInterval = 100 * time.Millisecond
	// ageSlack is how long /again may be in transit without invalidating the age that it states for a request.
	ageSlack = time.Second
)

// peerRequest tracks a request forwarded by another node.
type peerRequest struct {
	done chan struct{} // closed when the request has finished
	out  *outcome      // valid once done is closed; guarded by the Service's mu
	err  error         // valid once done is closed; guarded by the Service's mu

	cancel context.CancelFunc // interrupts the request
}

// errBroken means that the connection to another node failed or its response was malformed. The request may
// have been received, unless the error also wraps errUnsent.
var errBroken = errors.New("the connection to the primary broke")

// Run serves forwarded requests until ctx is canceled.
func (s *Service) Run(ctx context.Context) error {
	defer s.transport.CloseIdleConnections()
	defer s.worker.Close()
	s.Cluster.Handle(Protocol, func(conn net.Conn, _ string) { s.conns.Offer(conn) })
	if err := s.conns.Serve(ctx, s, s.Shared.Logger); err != nil {
		return fmt.Errorf("serve SQL for other nodes: %w", err)
	}
	return nil
}

// CloseIdle closes the idle connections to other nodes.
func (s *Service) CloseIdle() { s.transport.CloseIdleConnections() }

// ServeHTTP implements [http.Handler] for the requests of [Protocol].
func (s *Service) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	v := r.URL.Query()
	if r.URL.Path == "/keeps" {
		at, _ := walstream.ParseBookmark(v.Get("at"))
		after, _ := walstream.ParseTXID(v.Get("after")) // zero precedes every commit
		kept, err := s.survived(r.Context(), v.Get("db"), after, at)
		if err != nil {
			http.Error(w, err.Error(), http.StatusMisdirectedRequest)
			return
		}
		_, _ = fmt.Fprint(w, kept)
		return
	}
	if r.URL.Path == "/cancel" {
		s.cancel(v.Get("number"))
	}
	var run func(context.Context) (*outcome, error)
	if r.URL.Path == "/run" {
		open := v.Get("open") == "true"
		claim := &budget.Claim{Budget: s.Bodies, Urgent: open}
		defer claim.Release()
		body, err := readForwarded(r, claim, s.Session())
		if errors.Is(err, errBusy) || errors.Is(err, errRefused) {
			_, _ = io.Copy(io.Discard, r.Body) // otherwise the sender may see only a broken connection
			writeOutcome(w, r, nil, err)
			return
		}
		if err != nil {
			return // incomplete request; the sender has disconnected
		}
		q := requestOf(v, body)
		run = func(ctx context.Context) (*outcome, error) {
			summary := prescan.Summarize(q.Pipeline)
			if !s.mayRun(ctx, q, summary) {
				return nil, errRefused
			}
			return s.runLocal(ctx, q, summary, open)
		}
	} else if age, _ := time.ParseDuration(v.Get("age")); time.Since(s.began) < age+ageSlack {
		http.Error(w, "lsnode has restarted since the request was sent", http.StatusInternalServerError)
		return
	}
	out, err := s.runOnce(v.Get("number"), run)
	writeOutcome(w, r, out, err)
}

// readForwarded reads the body of a forwarded request, or returns errBusy. On a primary, which passes its term, a large
// request first waits for its turn.
//
// If the term ends meanwhile, the error is errRefused, and the sender tries the successor. A request that kept waiting
// until this node exits would leave the sender unsure whether it ran.
func readForwarded(r *http.Request, claim *budget.Claim, term *role.Session) ([]byte, error) {
	if term != nil && term.Ctx.Err() == nil {
		claim.Queue(term.Ctx, r.ContentLength, 1)
		if term.Ctx.Err() != nil {
			return nil, errRefused
		}
	}
	body, err := claim.ReadAll(r.Body, r.ContentLength)
	if errors.Is(err, budget.ErrExhausted) {
		return nil, errBusy
	}
	return body, err
}

// cancel interrupts the request with the given number if it is running.
func (s *Service) cancel(number string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if h := s.peerRequests[number]; h != nil {
		h.cancel()
	}
}

// runOnce keeps a forwarded request from taking effect twice. The sender gives each request a unique number,
// and calls with the same number share one outcome. A request that succeeds without committing is not
// remembered, because repeating it is harmless.
//
// A nil callback means that the sender lost its connection and only wants the outcome. An unknown number is
// then recorded as refused, so that the original request cannot run if it arrives later.
func (s *Service) runOnce(number string, run func(context.Context) (*outcome, error)) (*outcome, error) {
	// The request must outlive its connection, because the sender may reconnect and ask for the result.
	ctx := context.Background()
	s.mu.Lock()
	h, known := s.peerRequests[number]
	if !known {
		h = &peerRequest{done: make(chan struct{}), err: errRefused}
		ctx, h.cancel = context.WithCancel(ctx)
		s.peerRequests[number] = h
	}
	s.mu.Unlock()
	if known {
		<-h.done
		s.mu.Lock()
		defer s.mu.Unlock()
		return h.out, h.err
	}
	var out *outcome
	err := errRefused
	if run != nil {
		out, err = run(ctx)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	defer close(h.done)
	repeatable := err == nil && out.confirm == nil // The request committed nothing, so the sender may run it again.
	switch {
	case err != nil || out.rows == nil:
		h.out, h.err = out, err
	// A streamed response is not stored, so a repeated request for it gets an error.
	case !repeatable:
		h.err = errResponseGone
	}
	if repeatable {
		delete(s.peerRequests, number)
	} else {
		s.retainLocked(number, h)
	}
	return out, err
}

// writeOutcome writes the response to a forwarded request.
func writeOutcome(w http.ResponseWriter, r *http.Request, out *outcome, err error) {
	refusal := new(api.SQLError)
	switch {
	case errors.Is(err, errRefused):
		http.Error(w, err.Error(), http.StatusMisdirectedRequest)
		return
	case errors.As(err, &refusal):
		w.Header().Set(headerCode, refusal.Code)
		http.Error(w, refusal.Message, refusal.Status)
		return
	case err != nil:
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	h := w.Header()
	if !out.at.IsZero() {
		h.Set(headerAt, out.at.Bookmark())
	}
	if out.confirm != nil {
		h.Set(headerCommitted, out.after.String())
	}
	if out.rows != nil {
		writeStreamed(w, r, out)
		return
	}
	h.Set(headerLength, strconv.Itoa(len(out.body)))
	if out.confirm != nil {
		h.Set("Trailer", headerUnconfirmed)
	}
	if _, err := w.Write(out.body); err != nil || out.confirm == nil {
		return
	}
	_ = http.NewResponseController(w).Flush() // If the flush fails, the peer sees a broken connection.
	ctx, cancel := context.WithTimeout(r.Context(), primaryTimeout)
	defer cancel()
	if err := out.confirm(ctx); err != nil {
		h.Set(headerUnconfirmed, strings.Join(strings.Fields(err.Error()), " "))
	}
}

// writeStreamed streams an SQL result to the node that forwarded the request. If the request made a commit,
// writeStreamed first waits until that commit is as durable as the client asked. If the wait fails, it sends an
// error instead of the result.
func writeStreamed(w http.ResponseWriter, r *http.Request, out *outcome) {
	defer out.discard()
	if out.confirm != nil {
		ctx, cancel := context.WithTimeout(r.Context(), primaryTimeout)
		defer cancel()
		if err := out.confirm(ctx); err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		w.Header().Set(headerConfirmed, "true")
	}
	if out.length < 0 {
		w.Header().Set(headerRows, "true")
	} else {
		w.Header().Set(headerLength, strconv.Itoa(out.length))
	}
	conn, chunk := http.NewResponseController(w), make([]byte, worker.MaxChunk)
	for {
		n, err := out.rows.Read(chunk)
		_ = conn.SetWriteDeadline(time.Now().Add(stallTimeout)) // The HTTP server clears the deadline after the response.
		if _, writeErr := w.Write(chunk[:n]); writeErr != nil || err != nil && err != io.EOF {
			panic(http.ErrAbortHandler) // abort, so that the truncated body does not look complete
		}
		if err == io.EOF {
			return
		}
	}
}

// query encodes q as URL parameters, with a new random request number. requestOf decodes them.
func query(q httpapi.SQLRequest, open bool) url.Values {
	return url.Values{
		"db": {q.Database}, "write": {strconv.FormatBool(q.Write)}, "archived": {strconv.FormatBool(q.Archived)},
		"nowait": {strconv.FormatBool(q.NoWait)}, "form": {string(q.Form)}, "time": {q.Time.String()},
		"open": {strconv.FormatBool(open)}, "number": {rand.Text()},
	}
}

func requestOf(v url.Values, body []byte) httpapi.SQLRequest {
	is := func(name string) bool { return v.Get(name) == "true" }
	took, _ := time.ParseDuration(v.Get("time")) // another node formatted this duration, so it is valid
	q := httpapi.SQLRequest{Database: v.Get("db"), Write: is("write"), Archived: is("archived"), NoWait: is("nowait"),
		Form: hrana.Form(v.Get("form")), Time: took, Pipeline: body}
	if seen := v.Get("seen"); seen != "" {
		q.Seen, _ = walstream.ParseBookmark(seen) // likewise
	}
	return q
}

// forward runs a request on another node. If the connection breaks, it asks that node for the outcome
// instead of resending the request.
func (s *Service) forward(ctx context.Context, node string, q httpapi.SQLRequest, open bool) (*outcome, error) {
	v, sent := query(q, open), time.Now()
	if !q.Seen.IsZero() { // Even the primary needs it, because it may have been deposed meanwhile.
		v.Set("seen", q.Seen.Bookmark())
	}
	out, err := s.send(ctx, node, "/run", v, q.Pipeline)
	for errors.Is(err, errBroken) && !errors.Is(err, errUnsent) && time.Since(sent) < primaryTimeout && ctx.Err() == nil {
		again, retryErr := askOutcome(sent, func(age time.Duration) (*outcome, error) {
			v.Set("age", age.String())
			return s.send(ctx, node, "/again", v, nil)
		})
		if !errors.Is(retryErr, errBroken) && !errors.Is(retryErr, errUnsent) {
			return again, retryErr
		}
		// Another node has become primary, so stop asking this one.
		if primary := s.Primary(); primary != "" && primary != node {
			break
		}
		time.Sleep(pollInterval)
	}
	// The request may still be running on the other node, although no client is waiting for it. Cancel it
	// there, so that it releases the write lock.
	if errors.Is(err, errBroken) && !errors.Is(err, errUnsent) {
		go s.interrupt(ctx, node, v) // The goroutine ends within interruptWait.
	}
	return out, err
}

// askOutcome calls send to ask another node for the outcome of a request that was forwarded at the given time.
//
// That node refuses any request that it does not know. A late refusal proves nothing, because the node may have
// restarted or forgotten the request meanwhile. It therefore counts as a broken connection.
func askOutcome(sent time.Time, send func(age time.Duration) (*outcome, error)) (*outcome, error) {
	age := time.Since(sent)
	out, err := send(age)
	if errors.Is(err, errRefused) && time.Since(sent) >= min(age+ageSlack, outcomeRetention) {
		return nil, errBroken
	}
	return out, err
}

// interrupt asks another node to cancel a forwarded request. If that fails, the request ends at its time
// limit.
func (s *Service) interrupt(ctx context.Context, node string, v url.Values) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), interruptWait)
	defer cancel()
	_, _ = s.send(ctx, node, "/cancel", v, nil) // Best effort. The deferred cancel releases the connection.
}

// errUnsent means that no connection was established, so the request was not sent.
var errUnsent = fmt.Errorf("%w: the primary is unreachable", errRefused)

// send sends one request to another node, and aborts it if that node appears to be dead.
func (s *Service) send(ctx context.Context, node, path string, v url.Values, body []byte) (*outcome, error) {
	ctx, cancel := s.whileAlive(ctx, node)
	connected := false
	traced := httptrace.WithClientTrace(ctx,
		&httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { connected = true }})
	out, err := s.roundTrip(traced, node, path, v, body)
	if err != nil && !connected {
		err = fmt.Errorf("%w: %w", errUnsent, err)
	}
	if err == nil && out.rows != nil {
		out.rows = cancelingBody{out.rows, cancel}
		return out, nil
	}
	if err != nil || out.confirm == nil {
		cancel()
		return out, err
	}
	confirm := out.confirm
	out.confirm = func(waiting context.Context) error {
		defer cancel()
		defer context.AfterFunc(waiting, cancel)()
		return confirm(waiting)
	}
	return out, nil
}

// cancelingBody is a response body that cancels its request's context when closed.
type cancelingBody struct {
	io.ReadCloser
	end func()
}

// Close implements [io.Closer].
func (c cancelingBody) Close() error {
	defer c.end()
	return c.ReadCloser.Close()
}

// whileAlive returns a context that is canceled when the given node appears to be dead. Without it, a
// connection to a vanished host would take a long time to fail.
func (s *Service) whileAlive(ctx context.Context, node string) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	watch := func() { // exits when ctx is canceled or the node appears dead
		tick := time.NewTicker(livenessInterval)
		defer tick.Stop()
		for s.Cluster.Alive(node) {
			select {
			case <-tick.C:
			case <-ctx.Done():
				return
			}
		}
		cancel()
	}
	if !s.Cluster.Alive(node) {
		cancel()
	}
	timer := time.AfterFunc(livenessInterval, watch) // Start polling only after a delay, because most requests finish sooner.
	return ctx, func() {
		timer.Stop()
		cancel()
	}
}

// roundTrip sends one request to another node and parses the response. It leaves a streamed body and the HTTP
// trailer unread.
func (s *Service) roundTrip(ctx context.Context, node, path string, v url.Values, body []byte) (*outcome, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+node+path+"?"+v.Encode(), bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	resp, err := s.transport.RoundTrip(r)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errBroken, err)
	}
	return readOutcome(resp)
}

// readOutcome parses another node's response to a forwarded request. If the request committed, the caller must
// call the result's confirm function to learn whether the commit is durable.
func readOutcome(resp *http.Response) (out *outcome, err error) {
	out = new(outcome)
	defer func() {
		if err != nil || out.confirm == nil && out.rows == nil {
			_ = resp.Body.Close() // The body is only read, so a Close error is irrelevant.
		}
	}()
	if resp.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(io.LimitReader(resp.Body, maxText))
		why := strings.TrimSpace(string(text))
		switch code := resp.Header.Get(headerCode); {
		case resp.StatusCode == http.StatusMisdirectedRequest:
			return nil, fmt.Errorf("%w: %s", errRefused, why)
		case code != "":
			return nil, &api.SQLError{Status: resp.StatusCode, Code: code, Message: why}
		}
		return nil, errors.New(why)
	}
	if text := resp.Header.Get(headerAt); text != "" {
		if out.at, err = walstream.ParseBookmark(text); err != nil {
			return nil, fmt.Errorf("%w: %w", errBroken, err)
		}
	}
	if resp.Header.Get(headerRows) != "" {
		out.rows, out.length = resp.Body, -1
		return out, nil
	}
	if out.length, err = strconv.Atoi(resp.Header.Get(headerLength)); err != nil || out.length < 0 {
		return nil, fmt.Errorf("%w: invalid %s header", errBroken, headerLength)
	}
	committed, confirmed := resp.Header.Get(headerCommitted) != "", resp.Header.Get(headerConfirmed) != ""
	if committed {
		out.after, _ = walstream.ParseTXID(resp.Header.Get(headerCommitted)) // zero precedes every commit
	}
	if confirmed || !committed && out.length > worker.MaxChunk {
		if out.rows = resp.Body; confirmed {
			out.confirm = func(context.Context) error { return nil }
		}
		return out, nil
	}
	out.body = make([]byte, out.length)
	if _, err := io.ReadFull(resp.Body, out.body); err != nil {
		return nil, fmt.Errorf("%w: %w", errBroken, err)
	}
	if !committed {
		return out, nil
	}
	// The read ends with the wait, because send then cancels the HTTP request.
	out.confirm = func(waiting context.Context) error {
		defer resp.Body.Close() // The body is only read, so a Close error is irrelevant.
		if _, err := io.Copy(io.Discard, resp.Body); err != nil {
			if waiting.Err() != nil {
				return fmt.Errorf("the primary has not confirmed the commit in time (see lsnode status): %w", waiting.Err())
			}
			return fmt.Errorf("%w: %w", errBroken, err)
		}
		if why := resp.Trailer.Get(headerUnconfirmed); why != "" {
			return errors.New(why)
		}
		return nil
	}
	return out, nil
}

// maxText limits the size of an error message read from another node.
const maxText = 64 << 10

// askSurvived calls [Service.survived] on the given node.
func (s *Service) askSurvived(ctx context.Context, node, name string, after walstream.TXID, at walstream.Position) (survival, error) {
	ctx, cancel := context.WithTimeout(ctx, primaryTimeout)
	defer cancel()
	v := url.Values{"db": {name}, "after": {after.String()}, "at": {at.Bookmark()}}
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+node+"/keeps?"+v.Encode(), nil)
	if err != nil {
		return "", err
	}
	resp, err := s.transport.RoundTrip(r)
	if err != nil {
		return "", fmt.Errorf("%w: %w", errRefused, err) // errRefused makes the caller retry
	}
	defer resp.Body.Close() // The body is only read, so a Close error is irrelevant.
	text, err := io.ReadAll(io.LimitReader(resp.Body, maxText))
	if err != nil || resp.StatusCode != http.StatusOK {
		return "", fmt.Errorf("%w: %s %w", errRefused, text, err)
	}
	return survival(text), nil
}
