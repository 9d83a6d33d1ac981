package sql

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/internal/sql/worker"
	"github.com/lsnode/lsnode/walstream"
)

// The replacer finds the string to replace even if it is split across reads. It also passes read errors on.
func TestReplacer(t *testing.T) {
	for _, text := range []string{"", "ab", "abc", "abcabc", "aabcab", strings.Repeat("xabcab", 100) + "abc"} {
		for _, in := range []io.Reader{strings.NewReader(text), iotest.OneByteReader(strings.NewReader(text))} {
			r := &replacer{in: bufio.NewReaderSize(in, 16), was: []byte("abc"), is: []byte("12345")}
			if err := iotest.TestReader(r, []byte(strings.ReplaceAll(text, "abc", "12345"))); err != nil {
				t.Errorf("%q: %v", text, err)
			}
		}
	}
	broken := io.MultiReader(strings.NewReader("xxxxab"), iotest.ErrReader(io.ErrUnexpectedEOF))
	if _, err := io.ReadAll(&replacer{in: bufio.NewReader(broken), was: []byte("abc")}); err == nil {
		t.Error("a truncated stream looks complete")
	}
}

// The primary must stream a large response intact to the node that forwarded the request. If the request made a
// commit that no quorum confirms, that node must get an "outcome unknown" error and no response.
func TestLargeForwardedResponse(t *testing.T) {
	body := `{"baton":"t.n1.x","results":"` + strings.Repeat("x", 3*worker.MaxChunk) + `","replication_index":"@"}`
	forward := func(confirm func(context.Context) error) (*outcome, error) {
		w := httptest.NewRecorder()
		writeOutcome(w, httptest.NewRequest(http.MethodPost, "/run", nil), &outcome{rows: io.NopCloser(strings.NewReader(body)),
			length: len(body), at: walstream.Position{Epoch: 1, TXID: 7}, confirm: confirm}, nil)
		return readOutcome(w.Result())
	}
	for _, confirm := range []func(context.Context) error{nil, func(context.Context) error { return nil }} {
		for _, stream := range []bool{false, true} {
			out, err := forward(confirm)
			if err != nil || out.rows == nil || (out.confirm == nil) != (confirm == nil) {
				t.Fatalf("got %+v, %v", out, err)
			}
			a, err := out.answer(stream)
			if stream && err == nil {
				a.Body, err = io.ReadAll(a.Rows)
			}
			if err != nil || string(a.Body) != strings.Replace(body, "@", "7", 1) || a.Open != "t.n1.x" {
				t.Errorf("stream %v: got %d bytes, baton %q, %v", stream, len(a.Body), a.Open, err)
			}
		}
	}
	if _, err := forward(func(context.Context) error { return errors.New("no quorum") }); !isUnknown(err) {
		t.Errorf("an unconfirmed commit: got %v", err)
	}
}

// isUnknown reports whether err is the kind of error that Service.Do turns into OUTCOME_UNKNOWN instead of
// retrying.
func isUnknown(err error) bool {
	_, rejected := errors.AsType[*api.SQLError](err)
	return err != nil && !rejected && !errors.Is(err, errRefused)
}

// When the SQL worker process fails, a request is retried only if that is safe:
//   - A request that never ran is retried.
//   - A read is retried if the node killed the worker on purpose, but not if the worker crashed.
//   - An interrupted write is not retried.
func TestWorkerError(t *testing.T) {
	if !errors.Is(workerError(worker.ErrKilled, false), errRefused) || !errors.Is(workerError(worker.ErrUnavailable, true), errRefused) {
		t.Error("a request without effect is not retried")
	}
	if !isUnknown(workerError(worker.ErrKilled, true)) {
		t.Error("an interrupted write is not reported as unknown")
	}
	if errors.Is(workerError(io.EOF, false), errRefused) {
		t.Error("a read that crashed the worker is retried")
	}
}

// The primary keeps its responses to forwarded writes, in case a forwarding node reconnects and asks again.
// When they exceed a memory limit, it discards the oldest. Asking for a discarded response yields "outcome
// unknown", so that the write is not run twice.
func TestRetainedResponses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &Service{peerRequests: map[string]*peerRequest{}}
		const count = 2 * maxRetainedBytes / worker.MaxChunk
		for i := range count {
			_, _ = s.runOnce(strconv.Itoa(i), func(context.Context) (*outcome, error) {
				return &outcome{body: make([]byte, worker.MaxChunk), confirm: func(context.Context) error { return nil }}, nil
			})
			time.Sleep(time.Millisecond)
		}
		if _, err := s.runOnce("0", nil); !isUnknown(err) {
			t.Errorf("the oldest request: got %v", err)
		}
		if out, err := s.runOnce(strconv.Itoa(count-1), nil); err != nil || len(out.body) == 0 {
			t.Errorf("the newest request: got %v", err)
		}
		time.Sleep(2 * outcomeRetention)
		synctest.Wait()
		if len(s.peerRequests) != 0 || s.retained.bytes != 0 || s.retained.dropped != 0 {
			t.Errorf("%d requests and %+v remain", len(s.peerRequests), s.retained)
		}
	})
}

func TestDecodingCost(t *testing.T) {
	body := []byte(`{"requests":[` + strings.Repeat("{},", 2<<20) + "{}]}")
	if _, err := decodingCost(body, 32<<20); err == nil {
		t.Error("two million requests are accepted with 32 MB")
	}
	if _, err := decodingCost(body, 256<<20); err != nil {
		t.Error(err)
	}
}
