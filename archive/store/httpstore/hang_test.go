package httpstore

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/archive/store"
)

type doerFunc func(*http.Request) (*http.Response, error)

func (f doerFunc) Do(r *http.Request) (*http.Response, error) { return f(r) }

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

func sleep(r *http.Request, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-r.Context().Done():
		return r.Context().Err()
	}
}

func TestHungRequestIsRetriedSoonButSlowStoreStillWorks(t *testing.T) {
	const s, never = time.Second, time.Hour
	for name, c := range map[string]struct {
		method, url            string
		upload, response, body time.Duration // the store's pauses in each phase
		attempts               []time.Duration
		succeeds               bool
	}{
		"no response":        {"GET", "/a", 0, never, 0, []time.Duration{15 * s, 15 * s, 15 * s, 15 * s, 15 * s}, false},
		"stuck upload":       {"PUT", "/a", never, 0, 0, []time.Duration{15 * s, 15 * s}, false},
		"stuck download":     {"GET", "/a", 0, 0, never, []time.Duration{15 * s, 15 * s}, false},
		"late first byte":    {"GET", "/late", 0, 0, 20 * s, []time.Duration{15 * s, 20 * s}, true},
		"slow server":        {"GET", "/a", 0, 20 * s, 0, []time.Duration{15 * s, 20 * s}, true},
		"very slow server":   {"GET", "/a", 0, 50 * s, 0, []time.Duration{15 * s, 15 * s, 15 * s, 50 * s}, true},
		"slow link":          {"PUT", "/a", 20 * s, 0, 0, []time.Duration{15 * s, 20 * s}, true},
		"completing uploads": {"POST", "/a?uploadId=1", 0, 50 * s, 0, []time.Duration{50 * s}, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				client := &Client{Timeout: Timeout, Kind: func(*http.Request) store.Kind { return store.KindGet },
					Next: doerFunc(func(r *http.Request) (*http.Response, error) {
						err := sleep(r, c.upload)
						if err == nil {
							_, err = io.ReadAll(r.Body)
						}
						if err == nil {
							err = sleep(r, c.response)
						}
						var body io.Reader = readerFunc(func([]byte) (int, error) {
							if err := sleep(r, c.body); err != nil {
								return 0, err
							}
							return 0, io.EOF
						})
						if c.url != "/late" {
							body = io.MultiReader(strings.NewReader("x"), body)
						}
						return &http.Response{StatusCode: 200, Body: io.NopCloser(body)}, err
					})}
				for i, want := range c.attempts {
					r, _ := http.NewRequestWithContext(ctx, c.method, "http://store"+c.url, strings.NewReader("x"))
					began := time.Now()
					resp, err := client.Do(r)
					if err == nil {
						_, err = io.ReadAll(resp.Body)
					}
					succeeds := c.succeeds && i == len(c.attempts)-1
					if took := time.Since(began); took != want || succeeds != (err == nil) || !succeeds && !errors.Is(err, errStalled) {
						t.Fatalf("attempt %d took %v, want %v: %v", i+1, took, want, err)
					}
				}
			})
		})
	}
}
