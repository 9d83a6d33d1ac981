//go:build linux

package frontends

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"
)

const firstEvent, secondEvent = "data: first\n\n", "data: received\n\n"

// A visitKind is one kind of request to the application. Its sizes and its delay are upper limits.
type visitKind struct {
	name             string
	perMille         int
	methods, path    string
	upload, download int // in bytes
	delay            time.Duration
	chunked          bool // the upload has no Content-Length
	aborted          bool // the client disconnects halfway through the upload
	readsSlowly      bool
}

var visitKinds = []visitKind{
	{name: "page", perMille: 480, methods: "GET GET GET HEAD OPTIONS", path: "/page", download: 20 << 10},
	{name: "form", perMille: 350, methods: "POST POST PUT PATCH DELETE", path: "/write", upload: 2 << 10, download: 2 << 10},
	{name: "link that writes", perMille: 70, methods: "GET", path: "/write", download: 100 << 10},
	{name: "upload", perMille: 20, methods: "POST PUT", path: "/write", upload: 2 << 20},
	{name: "chunked upload", perMille: 10, methods: "POST PUT", path: "/write", upload: 100 << 10, chunked: true},
	{name: "aborted upload", perMille: 10, methods: "POST PUT", path: "/write", upload: 1 << 20, aborted: true},
	{name: "rejected form", perMille: 15, methods: "POST PUT", path: "/reject", upload: 32 << 10, download: 1 << 10},
	{name: "rejected upload", perMille: 10, methods: "POST PUT", path: "/reject", upload: maxUpload, download: 1 << 10},
	{name: "slow download", perMille: 5, methods: "GET", path: "/page", download: 8 << 20, readsSlowly: true},
	{name: "slow page", perMille: 5, methods: "GET", path: "/page", delay: time.Second},
	{name: "slow write", perMille: 5, methods: "POST PUT", path: "/write", upload: 2 << 10, delay: time.Second},
	{name: "event stream", perMille: 20, methods: "GET", path: "/events"},
}

const maxUpload = 6 << 20

// A visit is one request.
type visit struct {
	kind   *visitKind
	number int
	method string
	body   []byte
	repeat int // how often the response contains the visit's text
	delay  time.Duration
}

// planVisits returns the traffic that a seed selects.
func planVisits(seed uint64, count int) []visit {
	random, noise := rand.New(rand.NewPCG(seed, 0)), make([]byte, 2*maxUpload)
	for i := range noise {
		noise[i] = byte(random.Uint32())
	}
	var lots []*visitKind
	for i, kind := range visitKinds {
		for range kind.perMille {
			lots = append(lots, &visitKinds[i])
		}
	}
	visits := make([]visit, count)
	for i := range visits {
		kind := lots[random.IntN(len(lots))]
		methods := strings.Fields(kind.methods)
		v := visit{kind: kind, number: i, method: methods[random.IntN(len(methods))]}
		v.repeat, v.delay = 1+random.IntN(1+kind.download/len(v.text())), time.Duration(random.Int64N(1+int64(kind.delay)))
		if kind.upload > 0 {
			v.body = noise[random.IntN(maxUpload):][:1+random.IntN(kind.upload)]
		}
		visits[i] = v
	}
	return visits
}

// text is unique, so that a response for another client is noticed.
func (v visit) text() string { return fmt.Sprintf("visit-%05d.", v.number) }

// want returns the application's response.
func (v visit) want() (status int, body string) {
	body = strings.Repeat(v.text(), v.repeat)
	switch {
	case v.method == http.MethodHead:
		body = ""
	case v.kind.path == "/events":
		body = firstEvent + secondEvent
	case v.kind.path == "/write":
		body += fmt.Sprintf("%x", sha256.Sum256(v.body))
	case v.kind.path == "/reject":
		return http.StatusUnauthorized, body
	}
	return http.StatusOK, body
}

// An entrance is one way to reach the application.
type entrance struct {
	name  string
	hosts []string // each runs nginx on port 80
	dir   string   // the application's directory
}

// id identifies a visit in the application's journal.
func (e entrance) id(v visit) string { return fmt.Sprint(e.name, "-", v.number) }

// errChangedBody means that a response looks complete, but is not the application's.
var errChangedBody = errors.New("the body differs")

// statusError is an unexpected HTTP status.
type statusError int

func (s statusError) Error() string { return fmt.Sprint("status ", int(s)) }

// send performs a visit, and returns an error unless it gets the application's response. It uses no [http.Transport],
// which may repeat a request.
func (e entrance) send(v visit) error {
	r, err := http.NewRequest(v.method, fmt.Sprintf("http://%s%s?id=%s&text=%s&repeat=%d&ms=%d",
		site, v.kind.path, e.id(v), v.text(), v.repeat, v.delay.Milliseconds()), bytes.NewReader(v.body))
	if err != nil {
		return err
	}
	conn, err := net.Dial("tcp", e.hosts[v.number%len(e.hosts)]+":80")
	if err != nil {
		return err
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(v.delay + 90*time.Second))
	if v.kind.chunked {
		r.ContentLength = -1
	}
	if v.kind.aborted {
		r.ContentLength *= 2
		_ = r.Write(conn) // fails when the body ends
		return nil
	}
	if err := r.Write(conn); err != nil {
		return err
	}
	resp, err := http.ReadResponse(bufio.NewReader(conn), r)
	if err != nil {
		return err
	}
	status, want := v.want()
	if resp.StatusCode != status {
		return statusError(resp.StatusCode)
	}
	got, err := e.receive(v, resp.Body)
	if err == nil && got != want {
		return fmt.Errorf("%w: got %d bytes, %.60q; want %d bytes", errChangedBody, len(got), got, len(want))
	}
	return err
}

// receive reads a response's body as the visit's client does.
func (e entrance) receive(v visit, body io.Reader) (string, error) {
	var got strings.Builder
	if v.kind.path == "/events" {
		if _, err := io.CopyN(&got, body, int64(len(firstEvent))); err != nil {
			return "", err
		}
		if err := os.WriteFile(filepath.Join(e.dir, e.id(v)), nil, 0o600); err != nil {
			return "", err
		}
	}
	for {
		if _, err := io.CopyN(&got, body, 256<<10); err == io.EOF {
			return got.String(), nil
		} else if err != nil {
			return "", err
		}
		if v.kind.readsSlowly {
			time.Sleep(50 * time.Millisecond)
		}
	}
}
