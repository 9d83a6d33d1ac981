package httpapi

import (
	"context"
	"errors"
	"maps"
	"net/http/httptest"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/node/api"
)

// Once fakes the node's side of a run-once command. If req.ID is "run", it sends the steps OnceWaiting and
// OnceRun and then blocks until the caller disconnects. For any other ID, it sends OnceDone.
func (b *fakeBackend) Once(ctx context.Context, req api.Once, send func(api.OnceStep) error) error {
	if err := b.do(ctx, "once "+req.ID); err != nil {
		return err
	}
	if req.ID != "run" {
		return send(api.OnceStep{Step: api.OnceDone, Text: req.Command, Bookmarks: map[string]string{"app": strings.Join(req.Databases, "+")}})
	}
	err := errors.Join(send(api.OnceStep{Step: api.OnceWaiting, Text: "a primary"}), send(api.OnceStep{Step: api.OnceRun, Attempt: 3}))
	<-ctx.Done()
	return errors.Join(err, b.do(context.WithoutCancel(ctx), "gone"))
}

func (b *fakeBackend) EndOnce(ctx context.Context, e api.OnceEnd) (map[string]string, error) {
	if e.Attempt != 3 || e.Status != 7 {
		return nil, b.do(ctx, "end")
	}
	return map[string]string{e.ID: "b"}, b.do(ctx, "end")
}

func TestOnce(t *testing.T) {
	done := make(chan string, 8)
	b := &fakeBackend{change: func(_ context.Context, what string) error {
		if what == "once refused" {
			return api.ErrRefused
		}
		done <- what
		return nil
	}}
	srv := httptest.NewServer(New(Config{Backend: b, Tokens: func() []string { return []string{testToken} }}).Handler())
	defer srv.Close()
	client := &api.Client{Address: strings.TrimPrefix(srv.URL, "http://"), Token: testToken}
	var steps []api.OnceStep
	each := func(s api.OnceStep) error { steps = append(steps, s); return nil }
	if err := client.Once(t.Context(), api.Once{ID: "done", Digest: "d", Command: "a & b", Databases: []string{"x", "y"}}, each); err != nil {
		t.Fatal(err)
	}
	if want := []api.OnceStep{{Step: api.OnceDone, Text: "a & b", Bookmarks: map[string]string{"app": "x+y"}}}; !reflect.DeepEqual(steps, want) {
		t.Errorf("told %+v, want %+v", steps, want)
	}
	steps = nil
	if err := client.Once(t.Context(), api.Once{ID: "refused", Digest: "d"}, each); err != nil || steps[0].Step != api.OnceFailed || !strings.Contains(steps[0].Text, "refused") {
		t.Errorf("a refusal: %v, %+v", err, steps)
	}
	<-done

	// The node must notice a client that disconnects after being told to run its command.
	ctx, leave := context.WithCancel(t.Context())
	steps = nil
	err := client.Once(ctx, api.Once{ID: "run", Digest: "d"}, func(s api.OnceStep) error {
		if s.Step == api.OnceRun {
			ended, err := client.EndOnce(t.Context(), api.OnceEnd{ID: "run", Attempt: s.Attempt, Status: 7}, time.Minute)
			if err != nil || !maps.Equal(ended, map[string]string{"run": "b"}) {
				t.Errorf("its end is answered by %v, %v", ended, err)
			}
			leave()
		}
		return each(s)
	})
	if !errors.Is(err, context.Canceled) || len(steps) != 2 || steps[0].Text != "a primary" {
		t.Errorf("told %+v, %v", steps, err)
	}
	for _, want := range []string{"once run", "end", "gone"} {
		if got := <-done; got != want {
			t.Errorf("the node was asked %q, want %q", got, want)
		}
	}
}
