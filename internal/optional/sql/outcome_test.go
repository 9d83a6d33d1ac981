package sql

import (
	"bufio"
	"cmp"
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

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/optional/sql/prescan"
	"github.com/lsnode/lsnode/internal/optional/sql/worker"
	"github.com/lsnode/lsnode/node/api"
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
			a, err := out.answer(stream, walstream.Position{})
			if stream && err == nil {
				a.Body, err = io.ReadAll(a.Rows)
			}
			baton := "t(" + a.At.Bookmark() + ").n1.x"
			if err != nil || string(a.Body) != strings.NewReplacer("@", strconv.Itoa(1<<txidBits+7), "t.n1.x", baton).Replace(body) || a.Open != baton {
				t.Errorf("stream %v: got %d bytes, baton %q, %v", stream, len(a.Body), a.Open, err)
			}
		}
	}
	if _, err := forward(func(context.Context) error { return errors.New("no quorum") }); !isUnknown(err) {
		t.Errorf("an unconfirmed commit: got %v", err)
	}
}

// Every response with a baton gets the position into that baton, and is otherwise unchanged.
func TestBatonCarriesPosition(t *testing.T) {
	at, seen := walstream.Position{Epoch: 1, TXID: 7}, walstream.Position{Epoch: 1, TXID: 3}
	for body, want := range map[string]string{
		`{"baton":"s..x","results":[]}`:        `{"baton":"s(AT)..x","results":[]}`,
		`{"baton":"tr(old)n.n1.x.c=1"}` + "\n": `{"baton":"tr(AT)n.n1.x.c=1"}` + "\n",
		`{"baton":null,"results":[]}`:          "",
		`{"baton":"a\"b"}`:                     "",
		"BEGIN;":                               "",
	} {
		for _, o := range []outcome{{at: at}, {at: at, length: -1}, {}} {
			if o.body = []byte(body); o.length < 0 {
				o.body, o.rows = nil, io.NopCloser(iotest.OneByteReader(strings.NewReader(body)))
			}
			a, err := o.answer(false, seen)
			if err == nil && a.Rows != nil {
				a.Body, err = io.ReadAll(a.Rows)
			}
			if want := strings.Replace(cmp.Or(want, body), "AT", cmp.Or(o.at, seen).Bookmark(), 1); err != nil || string(a.Body) != want {
				t.Errorf("got %s, %v, want %s", a.Body, err, want)
			}
		}
	}
}

// A request is reported as lost only if the failover has discarded every commit that could be the request's.
func TestSurvivalOfCommitsBeforeLostPosition(t *testing.T) {
	at := func(epoch walstream.Epoch, txid walstream.TXID) walstream.Position {
		return walstream.Position{Epoch: epoch, TXID: txid, Checksum: walstream.ChecksumFlag}
	}
	for _, tt := range []struct {
		name      string
		inherited walstream.Position // by the next primary
		after     string             // as the old primary sends it
		want      survival
	}{
		{"first of two commits kept", at(2, 11), walstream.TXID(10).String(), survivedUnknown},
		{"both lost", at(2, 10), walstream.TXID(10).String(), survivedNone},
		{"earlier commits lost too", at(2, 8), walstream.TXID(10).String(), survivedNone},
		{"whole epoch lost", at(1, 5), "true", survivedNone},
		{"earlier version", at(2, 10), "true", survivedUnknown},
	} {
		w := httptest.NewRecorder()
		after, err := walstream.ParseTXID(tt.after)
		writeOutcome(w, httptest.NewRequest(http.MethodPost, "/run", nil),
			&outcome{after: after, at: at(2, 12), confirm: func(context.Context) error { return nil }}, nil)
		response := w.Result()
		if err != nil {
			response.Header.Set(headerCommitted, tt.after)
		}
		out, err := readOutcome(response)
		if err != nil {
			t.Fatal(err)
		}
		line := state.Timeline{Terms: []state.Term{
			{Epoch: 2, Start: map[string]walstream.Position{"app": at(1, 5)}},
			{Epoch: 3, Start: map[string]walstream.Position{"app": tt.inherited}},
		}}
		if got := survivalBefore(line, "app", out.after, out.at); got != tt.want {
			t.Errorf("%s: got %q, want %q", tt.name, got, tt.want)
		}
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
	if !errors.Is(workerError(context.Canceled, false), errRefused) || !isUnknown(workerError(context.Canceled, true)) {
		t.Error("a shutdown counts as a crash for a read, or as a refusal for a write")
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
	body := []byte(`{"requests":[{"stmt":{"args":[` + strings.Repeat("{},", 2<<20) + "{}]}}]}")
	if _, err := decodingCost(body, prescan.Summarize(body), 32<<20); err == nil {
		t.Error("two million arguments are accepted with 32 MB")
	}
	if _, err := decodingCost(body, prescan.Summarize(body), 256<<20); err != nil {
		t.Error(err)
	}
}
