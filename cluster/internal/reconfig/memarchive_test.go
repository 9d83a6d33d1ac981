package reconfig

import (
	"context"
	"errors"
	"maps"
	"strconv"
	"sync"

	"github.com/lsnode/lsnode/cluster/archivevoter"
	"github.com/lsnode/lsnode/cluster/state"
)

const testVoterID = archivevoter.Prefix + "test"

var errStore = errors.New("the store is down")

// memStore is an [archivevoter.Store] in memory.
type memStore struct {
	mu      sync.Mutex
	objects map[string]object // guarded by mu
	writes  int               // guarded by mu
	down    bool              // guarded by mu
}

type object struct {
	content []byte
	version string
}

func newMemStore() *memStore { return &memStore{objects: map[string]object{}} }

func (s *memStore) locked(do func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	do()
}

// backUp returns a function that reverts the store to its current content.
func (s *memStore) backUp() (revert func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	old := maps.Clone(s.objects)
	return func() { s.locked(func() { s.objects = old }) }
}

func (s *memStore) Read(_ context.Context, key string) ([]byte, string, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	o, ok := s.objects[key]
	switch {
	case s.down:
		return nil, "", errStore
	case !ok:
		return nil, "", archivevoter.ErrAbsent
	}
	return o.content, o.version, nil
}

func (s *memStore) Replace(_ context.Context, key, version string, content []byte) (string, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.down:
		return "", errStore
	case s.objects[key].version != version:
		return "", archivevoter.ErrChanged
	}
	s.writes++
	s.objects[key] = object{content, strconv.Itoa(s.writes)}
	return s.objects[key].version, nil
}

func (s *memStore) Delete(_ context.Context, keys ...string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, key := range keys {
		delete(s.objects, key)
	}
	return nil
}

// memArchive is an [Archive] on a memStore. Its host's last commit is lastCommit.
type memArchive struct {
	store    *memStore
	place    string
	notReady error
}

var lastCommit = state.Position{Epoch: testEpoch, TXID: 5}

func (a *memArchive) Destination() string                              { return a.place }
func (a *memArchive) Open(context.Context) (archivevoter.Store, error) { return a.store, nil }
func (a *memArchive) Ready() error                                     { return a.notReady }

func (a *memArchive) Held(archivevoter.Held) archivevoter.Held {
	return archivevoter.Held{"app": {Archived: lastCommit}}
}

func (a *memArchive) Drop(ctx context.Context, id string) error {
	return a.store.Delete(ctx, archivevoter.Key(id))
}
