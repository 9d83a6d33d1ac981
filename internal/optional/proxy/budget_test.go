package proxy

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/internal/sys/budget"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestBodyBeyondTheBudgetIsStreamedOnce(t *testing.T) {
	text := strings.Repeat("abcdefg", 20_000)
	body := &replay{claim: budget.Claim{Budget: budget.New(50_000)}, src: strings.NewReader(text)}
	overtaken := body.reader()
	if _, err := overtaken.Read(make([]byte, 10)); err != nil {
		t.Fatal(err)
	}
	if got, err := io.ReadAll(body.reader()); string(got) != text {
		t.Errorf("read %d bytes (%v), want the body's %d", len(got), err, len(text))
	}
	if body.buf != nil {
		t.Errorf("%d bytes are still buffered, want none", len(body.buf))
	}
	if _, err := io.ReadAll(overtaken); !errors.Is(err, errBodyGone) {
		t.Errorf("a reader that has missed bytes got %v, want %v", err, errBodyGone)
	}
}

// A follower resends the bodies that it can buffer, and the primary holds the others.
func TestRequestsSurviveARestartWithAnyBudget(t *testing.T) {
	for name, c := range map[string]struct {
		budget int64
		size   int
		heldBy string
	}{
		"small, no memory": {0, maxDirectBody, "n2"},
		"large, no memory": {0, maxReplay, "n1"},
		"large":            {2 * maxReplay, maxReplay, "n2"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newFakeCluster(t, Rules{}, counter)
			w.node("n2").proxy.replays = budget.New(c.budget)
			resume := w.node("n1").proxy.Drain(t.Context())
			body := strings.Repeat("x", c.size)
			response := w.client().async("n2", "POST", "/", body)
			w.node(c.heldBy).awaitHeld(t, 1)
			resume()
			if got := <-response; !strings.HasSuffix(got.text, body) {
				t.Errorf("got status %d and %d bytes, want an echo of %d", got.code, len(got.text), c.size)
			}
		})
	}
}

func TestUnbufferedUploadSurvivesASwitchover(t *testing.T) {
	text := strings.Repeat("x", maxReplay/2)
	for header, body := range map[string]string{
		fmt.Sprint("Content-Length: ", len(text)): text,
		"Transfer-Encoding: chunked":              fmt.Sprintf("%x\r\n%s\r\n0\r\n\r\n", len(text), text),
	} {
		t.Run(header, func(t *testing.T) {
			w := newFakeCluster(t, Rules{}, counter)
			w.node("n2").proxy.replays = budget.New(0)
			defer w.node("n1").proxy.Drain(t.Context())()
			conn, in := startPost(t, w.node("n2"), header)
			go fmt.Fprint(conn, body)
			w.node("n1").awaitHeld(t, 1)
			w.elect("n3")
			resp, err := http.ReadResponse(in, nil) // returns a leaked "100 Continue" too
			if err != nil {
				t.Fatal(err)
			}
			defer resp.Body.Close()
			if got, err := io.ReadAll(resp.Body); !strings.HasSuffix(string(got), text) {
				t.Errorf("got status %d and %d bytes (%v), want an echo of %d", resp.StatusCode, len(got), err, len(text))
			}
		})
	}
}

func TestUploadsReturnTheirMemory(t *testing.T) {
	w := newFakeCluster(t, Rules{}, counter)
	const limit = 8 * maxReplay
	shared := budget.New(limit)
	for _, n := range w.nodes {
		n.proxy.replays = shared
	}
	unused := func() bool {
		all := budget.Claim{Budget: shared, Urgent: true}
		defer all.Release()
		return all.Raise(limit)
	}
	half := strings.Repeat("x", maxReplay/2)
	for _, completes := range []bool{true, false} {
		before := w.node("n1").requests()
		conn, in := startPost(t, w.node("n2"), fmt.Sprint("Content-Length: ", maxReplay))
		fmt.Fprint(conn, half)
		testenv.Eventually(t, "the upload's arrival", func() bool { return w.node("n1").requests() > before })
		if unused() {
			t.Error("a stalled upload does not count against the budget")
		}
		if completes {
			fmt.Fprint(conn, half)
			wantStatus(t, in, http.StatusOK)
		}
		conn.Close()
		testenv.Eventually(t, "an unused budget", unused)
	}
}
