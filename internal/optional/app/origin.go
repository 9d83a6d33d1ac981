package app

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/lsnode/lsnode/internal/sys/durable"
)

// origin is how a client has successfully addressed the application. Health checks borrow it, because many
// applications reject unknown hosts. The zero value addresses the application directly.
type origin struct {
	Host           string `json:"host"`
	ForwardedHost  string `json:"forwardedHost,omitempty"`
	ForwardedProto string `json:"forwardedProto,omitempty"`
}

func (o origin) apply(req *http.Request) {
	req.Host = o.Host
	for name, value := range map[string]string{"X-Forwarded-Host": o.ForwardedHost, "X-Forwarded-Proto": o.ForwardedProto} {
		if value != "" {
			req.Header.Set(name, value)
		}
	}
}

const (
	// maxOrigins is how many origins a node remembers. One is not enough, because its tenant may be deleted.
	maxOrigins = 8
	// rootPreference is how long a request for "/" outranks other requests. Static files and the pages that load
	// balancers poll often accept any host.
	rootPreference = 24 * time.Hour
	originsVersion = 1
	// borrowTimeout limits the wait for the other nodes' origins, and borrowInterval is how often a health check that
	// the application keeps rejecting requests them again.
	borrowTimeout  = time.Second
	borrowInterval = 5 * time.Second
)

// origins holds the origins of recent successful requests to the first proxy. It is safe for concurrent use.
type origins struct {
	// ofPeers returns the other nodes' origins.
	ofPeers func(context.Context) []origin

	mu     sync.Mutex
	recent []visit // the newest first; guarded by mu
}

type visit struct {
	origin
	rootAt time.Time // when "/" was last requested
}

// originsFile is the content of origins.json, with which a health check can pass before the first visitor after a
// reboot. Losing the file only makes the check wait for that visitor.
type originsFile struct {
	Version int      `json:"version"`
	Origins []origin `json:"origins"`
}

func (s *origins) add(req *http.Request) {
	v := visit{origin: origin{req.Host, req.Header.Get("X-Forwarded-Host"), req.Header.Get("X-Forwarded-Proto")}}
	s.mu.Lock()
	defer s.mu.Unlock()
	if i := slices.IndexFunc(s.recent, func(old visit) bool { return old.origin == v.origin }); i >= 0 {
		v, s.recent = s.recent[i], slices.Concat(s.recent[:i], s.recent[i+1:])
	}
	if req.URL.Path == "/" {
		v.rootAt = time.Now()
	}
	s.recent = slices.Insert(s.recent[:min(len(s.recent), maxOrigins-1)], 0, v)
}

// list returns the origins in the order in which a health check tries them.
func (s *origins) list() (all []origin) {
	s.mu.Lock()
	defer s.mu.Unlock()
	age := func(v visit) time.Duration { return min(time.Since(v.rootAt), rootPreference) }
	for _, v := range slices.SortedStableFunc(slices.Values(s.recent), func(a, b visit) int { return cmp.Compare(age(a), age(b)) }) {
		all = append(all, v.origin)
	}
	return all
}

// borrow returns the origins of other nodes that this node lacks, for a host that has had no visitors. It does not
// retain them, so that nodes never pass an outdated origin back and forth.
func (s *origins) borrow(ctx context.Context) (borrowed []origin) {
	ctx, cancel := context.WithTimeout(ctx, borrowTimeout)
	defer cancel()
	own := s.list()
	for _, o := range s.ofPeers(ctx) {
		if len(borrowed) < 2*maxOrigins && !slices.Contains(own, o) && !slices.Contains(borrowed, o) {
			borrowed = append(borrowed, o)
		}
	}
	return borrowed
}

// peerOrigins returns the origins of the other live nodes, those of the primary first.
func (a *Supervisor) peerOrigins(ctx context.Context) []origin {
	peers, primary := a.LiveDataPeers(), a.Roles.Primary()
	lists := make([][]origin, 1+len(peers))
	var calls sync.WaitGroup
	for i, id := range peers {
		list := &lists[1+i]
		if id == primary {
			list = &lists[0]
		}
		// A node that is too old or does not respond contributes nothing.
		calls.Go(func() { _ = a.Cluster.Call(ctx, id, methodOrigins, struct{}{}, list) })
	}
	calls.Wait()
	return slices.Concat(lists...)
}

func originsPath(dataDir string) string { return filepath.Join(dataDir, "origins.json") }

// load adds the stored origins, as the oldest ones.
func (s *origins) load(dataDir string) error {
	var file originsFile
	err := durable.ReadJSON(originsPath(dataDir), originsVersion, &file)
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, o := range file.Origins[:min(len(file.Origins), maxOrigins)] {
		s.recent = append(s.recent, visit{origin: o})
	}
	return err
}

// store writes the origins to the data directory, unless there are none.
func (s *origins) store(dataDir string) error {
	all := s.list()
	if len(all) == 0 {
		return nil
	}
	text, _ := json.Marshal(originsFile{originsVersion, all}) // strings always marshal
	return durable.WriteFile(originsPath(dataDir), text, 0o600)
}
