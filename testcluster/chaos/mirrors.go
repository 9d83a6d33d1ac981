package chaos

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/lsnode/lsnode/testcluster/mirror"
	"github.com/lsnode/lsnode/walstream"
)

// mirrors holds two consumers of the first database's stream of row changes. They start on different nodes, and
// each switches to the next node if its connection fails.
type mirrors struct {
	byDatabase map[string][2]*mirror.Mirror
	stop       context.CancelFunc
	wg         sync.WaitGroup

	mu       sync.Mutex
	problems []string // guarded by mu
}

func (s *scenario) startMirrors(ctx context.Context) *mirrors {
	ctx, cancel := context.WithCancel(ctx)
	all := &mirrors{byDatabase: map[string][2]*mirror.Mirror{}, stop: cancel}
	for _, name := range s.Databases[:1] { // only the first database, to limit the load
		pair := [2]*mirror.Mirror{mirror.New(name), mirror.New(name)}
		all.byDatabase[name] = pair
		for i, m := range pair {
			all.wg.Go(func() { all.recordError(m.Follow(ctx, s.Nodes, i, nil)) })
		}
	}
	return all
}

func (m *mirrors) recordError(err error) {
	if err == nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.problems = append(m.problems, err.Error())
}

// end stops the consumers of row changes and waits for their goroutines to exit.
func (m *mirrors) end() {
	m.stop()
	m.wg.Wait()
}

// collectMirrors checks change data capture at the end of a run, after the writers have stopped.
//
// Two clients have each built a copy of the database from the streamed changes. Both copies must match the
// primary, and both clients must have received the same events. Differences go into the test history.
func (s *scenario) collectMirrors(ctx context.Context) error {
	s.mirrors.end()
	for name, pair := range s.mirrors.byDatabase {
		primary, err := s.WaitPrimary(ctx)
		if err != nil {
			return err
		}
		status, err := primary.Status(ctx)
		if err != nil {
			return err
		}
		end, err := walstream.ParseBookmark(status.Database(name).Bookmark)
		if err != nil {
			return err
		}
		for i, m := range pair {
			if len(s.mirrors.problems) > 0 {
				break
			}
			err := m.Follow(ctx, s.Nodes, i, func() walstream.Position { return end })
			if err == nil {
				err = errors.Join(ctx.Err(), m.Check(ctx, primary.DB(name)))
			}
			if err == nil && m.Proved == 0 && s.work.writers[0].app == "proof" {
				err = errors.New("it was told of no checksum")
			}
			s.mirrors.recordError(err)
		}
		_, err = pair[0].Same(pair[1])
		s.mirrors.recordError(err)
	}
	for _, problem := range s.mirrors.problems {
		s.file.Problem(fmt.Sprintf("who reads which rows change: %s", problem))
	}
	return nil
}
