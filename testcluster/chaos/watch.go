package chaos

import (
	"context"
	"sync"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
	"github.com/lsnode/lsnode/testcluster/chaos/history"
)

// watchInterval is how often each node's status is polled.
const watchInterval = 40 * time.Millisecond

// watch polls the status of all nodes during a run. It writes a record to the run's history file when a node
// enters a new epoch, becomes primary, or saves discarded commits in its quarantine directory.
type watch struct {
	stop context.CancelFunc
	wg   sync.WaitGroup
}

func startWatch(ctx context.Context, nodes []*testcluster.Node, file *history.File) *watch {
	ctx, cancel := context.WithCancel(ctx)
	w := &watch{stop: cancel}
	for _, n := range nodes {
		seen := &nodeObserver{node: n, file: file, epochs: map[string]uint64{}, quarantined: map[string]int64{}}
		w.wg.Go(func() {
			for ctx.Err() == nil {
				requested := app.Clock()
				if s, err := n.Status(ctx); err == nil {
					seen.observe(s, requested, app.Clock())
				}
				select {
				case <-ctx.Done():
				case <-time.After(watchInterval):
				}
			}
		})
	}
	return w
}

// end stops polling and waits for the goroutines to exit.
func (w *watch) end() {
	w.stop()
	w.wg.Wait()
}

// nodeObserver holds the state that one node last reported.
type nodeObserver struct {
	node        *testcluster.Node
	file        *history.File
	at          int64             // when the last successful status request was sent
	epochs      map[string]uint64 // last reported epoch, by database
	quarantined map[string]int64  // last reported number of commits in the node's quarantine directory, by database
	promoted    uint64
}

func (s *nodeObserver) observe(status testcluster.Status, requested, responded int64) {
	for _, d := range status.Databases {
		if kept, known := s.quarantined[d.Name]; known && d.Quarantined > kept {
			s.file.Epoch(history.Epoch{Node: s.node.Name, Database: d.Name, Epoch: d.Epoch, After: s.at, By: responded,
				Kept: true})
		}
		s.quarantined[d.Name] = d.Quarantined
		last, known := s.epochs[d.Name]
		if d.Epoch == 0 || d.Epoch == last {
			continue
		}
		s.epochs[d.Name] = d.Epoch
		if known {
			s.file.Epoch(history.Epoch{Node: s.node.Name, Database: d.Name, Epoch: d.Epoch, After: s.at, By: responded})
		}
	}
	if status.Role == "primary" && status.Epoch != s.promoted {
		s.promoted = status.Epoch
		s.file.Promotion(history.Promotion{Node: s.node.Name, Epoch: status.Epoch, At: responded})
	}
	s.at = requested
}
