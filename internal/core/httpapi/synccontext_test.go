package httpapi

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/confirm"
	"github.com/lsnode/lsnode/internal/core/httpwire"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestFirstCallerOfABatchHonorsItsContext(t *testing.T) {
	started, results := make(chan struct{}), make(chan error)
	b := &fakeBackend{change: func(context.Context, string) error {
		started <- struct{}{}
		return <-results
	}}
	c, _, _ := startCountingServer(t, New(Config{Backend: b}).Handler())
	defer close(results)
	s := c.Syncer("app", time.Hour)
	abandonRequest := func() {
		t.Helper()
		ctx, cancel := context.WithCancel(t.Context())
		go func() { <-started; cancel() }()
		if _, err := s.Sync(ctx); !errors.Is(err, context.Canceled) {
			t.Fatalf("Sync() = %v, want %v", err, context.Canceled)
		}
	}
	abandonRequest()
	go func() {
		results <- nil
		<-started
		results <- api.ErrNotPrimary
	}()
	if _, err := s.Sync(t.Context()); err == nil {
		t.Error("the response to an abandoned request has confirmed a later call")
	}
	abandonRequest()
	testenv.Must(t, s.Close()) // It must not wait for the response.
}

// fileBackend reports a file for its database, and records the file of each request.
type fileBackend struct {
	*fakeBackend
	id string

	mu        sync.Mutex
	requested []confirm.File
}

func (b *fileBackend) Sync(ctx context.Context, _ string) (api.Synced, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	file := confirm.FileOf(ctx)
	b.requested = append(b.requested, file)
	if file.ID == "1:666" {
		return api.Synced{}, api.ErrUnconfirmed
	}
	return api.Synced{File: b.id}, nil
}

func TestSyncerAlsoSyncsAnotherFile(t *testing.T) {
	other := confirm.File{ID: "1:3", Path: "/srv/a&b\n c.db"}
	unconfirmed := confirm.File{ID: "1:666", Path: "/srv/jobs.db"}
	long := confirm.File{ID: "1:3", Path: strings.Repeat("&", 4000)}
	for name, c := range map[string]struct {
		nodeID string
		file   confirm.File
		want   []confirm.File
	}{
		"its own file":        {"1:2", confirm.File{ID: "1:2"}, []confirm.File{{}}},
		"a memory database":   {"1:2", confirm.File{}, []confirm.File{{}}},
		"an older node":       {"", other, []confirm.File{{}}},
		"another file":        {"1:2", other, []confirm.File{{}, other}},
		"an unconfirmed file": {"1:2", unconfirmed, []confirm.File{{}, unconfirmed}},
		"a long path":         {"1:2", long, []confirm.File{{}, {ID: long.ID, Path: long.Path[:httpwire.MaxPathHint]}}},
	} {
		t.Run(name, func(t *testing.T) {
			b := &fileBackend{fakeBackend: new(fakeBackend), id: c.nodeID}
			client, _, conns := startCountingServer(t, New(Config{Backend: b}).Handler())
			s := client.Syncer("app", time.Minute)
			defer s.Close()
			for range 2 {
				if _, err := s.Sync(confirm.WithFile(commitOfAge(t, 0), c.file)); (err != nil) != (c.file == unconfirmed) {
					t.Errorf("Sync() = %v", err)
				}
			}
			b.mu.Lock()
			defer b.mu.Unlock()
			if !slices.Equal(b.requested, slices.Repeat(c.want, 2)) || conns.Load() != int64(len(c.want)) {
				t.Errorf("requested %q over %d connections, want %q twice, each on its own connection", b.requested, conns.Load(), c.want)
			}
		})
	}
}
