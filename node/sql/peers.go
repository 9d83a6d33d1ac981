package sql

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/sql/hrana"
	"github.com/lsnode/lsnode/walstream"
)

// Protocol is what nodes speak with each other for SQL, on the node-to-node port: HTTP.
//
//	POST /run     a pipeline; its number comes with it, and it is run once for that
//	POST /again   the answer to the pipeline of a number, of which the connection broke; none comes after that
//	POST /cancel  like /again, but interrupts the pipeline first; earlier versions treat it as /again
//	GET  /keeps   whether a commit is part of what this primary goes on from
//
// The answer to a pipeline has its body first. Then the primary waits for a majority, and says in the trailer
// if there was none: so who has asked knows the commit, whatever becomes of the primary.
const Protocol = "lsnode-sql/1"

// Headers between nodes.
const (
	headerAt          = "Lsnode-At"          // bookmark of what the answer shows
	headerLength      = "Lsnode-Length"      // of the body
	headerCommitted   = "Lsnode-Committed"   // something was: a trailer follows
	headerUnconfirmed = "Lsnode-Unconfirmed" // the trailer: why it is not where it is to be
	headerRows        = "Lsnode-Rows"        // the body goes on for as long as it is read
	headerCode        = "Lsnode-Code"        // of an error that says that nothing was done
)

const (
	// remembered is for how long the answer to another node's request is kept that has committed something.
	remembered = time.Minute
	// endWait is how long a handover waits for open transactions.
	endWait = 2 * time.Second
	// interruptWait bounds the attempt to interrupt a request on another node.
	interruptWait = time.Second
	// aliveLook is how often it is looked whether a node that was asked is alive.
	aliveLook = 100 * time.Millisecond
)

// handled is a request of another node.
type handled struct {
	done chan struct{} // closed when it has ended
	out  *outcome      // valid then
	err  error         // valid then

	cancel context.CancelFunc // interrupts the request
}

// errBroken says that a connection broke after the request was sent.
var errBroken = errors.New("the connection to the primary broke")

// Run answers other nodes until ctx ends.
func (s *SQL) Run(ctx context.Context) error {
	defer s.there.CloseIdleConnections()
	defer s.worker.Kill()
	s.Cluster.Handle(Protocol, func(conn net.Conn, _ string) { s.conns.Offer(conn) })
	server := &http.Server{Handler: s, ErrorLog: slog.NewLogLogger(s.Shared.Logger.Handler(), slog.LevelDebug)}
	defer context.AfterFunc(ctx, func() { _ = server.Close() })()
	if err := server.Serve(s.conns); ctx.Err() == nil {
		return fmt.Errorf("answer SQL of other nodes: %w", err)
	}
	return nil
}

// CloseIdle closes connections to other nodes that have nothing to do.
func (s *SQL) CloseIdle() { s.there.CloseIdleConnections() }

// ServeHTTP implements [http.Handler], for other nodes.
func (s *SQL) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	v := r.URL.Query()
	if r.URL.Path == "/keeps" {
		at, _ := walstream.ParseBookmark(v.Get("at"))
		kept, err := s.keeps(r.Context(), v.Get("db"), at)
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
		body, err := io.ReadAll(r.Body)
		if err != nil {
			return // it has not come whole, and nobody is there
		}
		q := requestOf(v, body)
		run = func(ctx context.Context) (*outcome, error) { return s.here(ctx, q, v.Get("open") == "true") }
	} else if age, _ := time.ParseDuration(v.Get("age")); time.Since(s.began) < age+time.Second {
		http.Error(w, "lsnode was started since", http.StatusInternalServerError)
		return
	}
	out, err := s.once(v.Get("number"), run)
	answer(w, r, out, err)
}

// cancel interrupts the request of a number if it is running.
func (s *SQL) cancel(number string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if h := s.handled[number]; h != nil {
		h.cancel()
	}
}

// once runs a request, unless one of its number has come before: then it returns what that has come to.
// Without run it sees to it that none of that number is run from now on.
func (s *SQL) once(number string, run func(context.Context) (*outcome, error)) (*outcome, error) {
	ctx := context.Background() // not the connection's: the sender may reconnect and ask for the result
	s.mu.Lock()
	h, known := s.handled[number]
	if !known {
		h = &handled{done: make(chan struct{}), err: errRefused}
		ctx, h.cancel = context.WithCancel(ctx)
		s.handled[number] = h
	}
	s.mu.Unlock()
	if known {
		<-h.done
		if h.out != nil && h.out.rows != nil { // they can be read once, and asked for again
			return nil, errRefused
		}
		return h.out, h.err
	}
	if run != nil {
		h.out, h.err = run(ctx)
	}
	close(h.done)
	keep := remembered
	if run != nil && h.err == nil && h.out.confirm == nil {
		keep = 0 // what has committed nothing can be done again
	}
	time.AfterFunc(keep, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.handled, number)
	})
	return h.out, h.err
}

// answer tells another node what became of its request.
func answer(w http.ResponseWriter, r *http.Request, out *outcome, err error) {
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
	if out.rows != nil {
		defer out.rows.Close() // only read from: nothing is lost
		h.Set(headerRows, "true")
		if _, err := io.Copy(w, out.rows); err != nil {
			panic(http.ErrAbortHandler) // so that it doesn't look like all there is
		}
		return
	}
	h.Set(headerLength, strconv.Itoa(len(out.body)))
	if out.confirm != nil {
		h.Set(headerCommitted, "true")
		h.Set("Trailer", headerUnconfirmed)
	}
	if _, err := w.Write(out.body); err != nil || out.confirm == nil {
		return
	}
	_ = http.NewResponseController(w).Flush() // an error shows at the other end
	ctx, cancel := context.WithTimeout(r.Context(), hold)
	defer cancel()
	if err := out.confirm(ctx); err != nil {
		h.Set(headerUnconfirmed, strings.Join(strings.Fields(err.Error()), " "))
	}
}

// query returns a request as it travels, and requestOf reads it.
func query(q api.SQLRequest, open bool) url.Values {
	return url.Values{
		"db": {q.Database}, "write": {strconv.FormatBool(q.Write)}, "archived": {strconv.FormatBool(q.Archived)},
		"nowait": {strconv.FormatBool(q.NoWait)}, "form": {string(q.Form)}, "time": {q.Time.String()},
		"open": {strconv.FormatBool(open)}, "number": {rand.Text()},
	}
}

func requestOf(v url.Values, body []byte) api.SQLRequest {
	is := func(name string) bool { return v.Get(name) == "true" }
	took, _ := time.ParseDuration(v.Get("time")) // a node has written it
	return api.SQLRequest{Database: v.Get("db"), Write: is("write"), Archived: is("archived"), NoWait: is("nowait"),
		Form: hrana.Form(v.Get("form")), Time: took, Pipeline: body}
}

// at has another node run a request. If only the connection breaks that node is asked again what became of
// it.
func (s *SQL) at(ctx context.Context, node string, q api.SQLRequest, open bool) (*outcome, error) {
	v, sent := query(q, open), time.Now()
	out, err := s.send(ctx, node, "/run", v, q.Pipeline)
	for errors.Is(err, errBroken) && !errors.Is(err, errUnsent) && time.Since(sent) < hold && ctx.Err() == nil {
		v.Set("age", time.Since(sent).String())
		again, asked := s.send(ctx, node, "/again", v, nil)
		if !errors.Is(asked, errBroken) && !errors.Is(asked, errUnsent) {
			return again, asked
		}
		if primary := s.Primary(); primary != "" && primary != node { // it is gone, and what it knew
			break
		}
		time.Sleep(look)
	}
	// A rotation that closes the connection, or revokes the client's token, must not leave the request running.
	abandoned := errors.Is(err, errBroken) && !errors.Is(err, errUnsent)
	if abandoned && (ctx.Err() == nil || errors.Is(context.Cause(ctx), api.ErrRevoked)) {
		go s.interrupt(ctx, node, v) // ends within interruptWait
	}
	return out, err
}

// interrupt stops a request that another node is running. If that fails, the request ends at its time limit.
func (s *SQL) interrupt(ctx context.Context, node string, v url.Values) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), interruptWait)
	defer cancel()
	_, _ = s.send(ctx, node, "/cancel", v, nil) // cancel releases the connection
}

// errUnsent says that a node was not reached.
var errUnsent = fmt.Errorf("%w: it can't be reached", errRefused)

// send sends one request to another node.
func (s *SQL) send(ctx context.Context, node, path string, v url.Values, body []byte) (*outcome, error) {
	ctx, cancel := s.whileAlive(ctx, node)
	connected := false
	traced := httptrace.WithClientTrace(ctx,
		&httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { connected = true }})
	out, err := s.ask(traced, node, path, v, body)
	if err != nil && !connected {
		err = fmt.Errorf("%w: %w", errUnsent, err)
	}
	if err == nil && out.rows != nil {
		out.rows = closing{out.rows, cancel}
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

// closing is an answer's body, with what is to be ended after it.
type closing struct {
	io.ReadCloser
	end func()
}

// Close implements [io.Closer].
func (c closing) Close() error {
	defer c.end()
	return c.ReadCloser.Close()
}

// whileAlive returns a context that ends when a node seems to be dead: its host may have vanished, and
// nothing else would say so for long.
func (s *SQL) whileAlive(ctx context.Context, node string) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	go func() { // it ends with ctx, which the caller cancels
		tick := time.NewTicker(aliveLook)
		defer tick.Stop()
		for s.Cluster.Alive(node) {
			select {
			case <-tick.C:
			case <-ctx.Done():
				return
			}
		}
		cancel()
	}()
	return ctx, cancel
}

// ask sends one request and reads its answer, but for the trailer.
func (s *SQL) ask(ctx context.Context, node, path string, v url.Values, body []byte) (*outcome, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+node+path+"?"+v.Encode(), bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	resp, err := s.there.RoundTrip(r)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errBroken, err)
	}
	return read(resp)
}

// read reads another node's answer.
func read(resp *http.Response) (out *outcome, err error) {
	out = new(outcome)
	defer func() {
		if err != nil || out.confirm == nil && out.rows == nil {
			_ = resp.Body.Close() // only read from: nothing is lost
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
		out.rows = resp.Body
		return out, nil
	}
	length, err := strconv.Atoi(resp.Header.Get(headerLength))
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errBroken, err)
	}
	out.body = make([]byte, length)
	if _, err := io.ReadFull(resp.Body, out.body); err != nil {
		return nil, fmt.Errorf("%w: %w", errBroken, err)
	}
	if resp.Header.Get(headerCommitted) == "" {
		return out, nil
	}
	out.confirm = func(context.Context) error { // that of the request bounds it
		defer resp.Body.Close() // as above
		if _, err := io.Copy(io.Discard, resp.Body); err != nil {
			return fmt.Errorf("%w: %w", errBroken, err)
		}
		if why := resp.Trailer.Get(headerUnconfirmed); why != "" {
			return errors.New(why)
		}
		return nil
	}
	return out, nil
}

// maxText bounds why another node has not done something.
const maxText = 64 << 10

// askKeeps asks a primary what keeps answers.
func (s *SQL) askKeeps(ctx context.Context, node, name string, at walstream.Position) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, hold)
	defer cancel()
	v := url.Values{"db": {name}, "at": {at.Bookmark()}}
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+node+"/keeps?"+v.Encode(), nil)
	if err != nil {
		return false, err
	}
	resp, err := s.there.RoundTrip(r)
	if err != nil {
		return false, fmt.Errorf("%w: %w", errRefused, err) // it is asked again
	}
	defer resp.Body.Close() // only read from: nothing is lost
	text, err := io.ReadAll(io.LimitReader(resp.Body, maxText))
	if err != nil || resp.StatusCode != http.StatusOK {
		return false, fmt.Errorf("%w: %s %w", errRefused, text, err)
	}
	return string(text) == "true", nil
}
