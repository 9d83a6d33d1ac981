package advertise

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/coalesce"
)

const (
	recheckInterval = 5 * time.Minute  // between checks of a working address, because a firewall can change
	pollInterval    = 2 * time.Second  // between checks that the host still has the address
	namePatience    = 15 * time.Second // for DNS to follow a new IP address, before a doubted name is checked
)

// Doubt makes [Address.Maintain] check the address soon. It does not block.
func (a *Address) Doubt() { a.doubted.Store(true) }

// Maintain checks the address at the start, periodically, and when there is a reason to, until ctx is done. The peers
// are the hosts that vote or may come to vote, and the read replicas, as "ID@host:port".
func (a *Address) Maintain(ctx context.Context, peers func() (voters, replicas []string)) {
	if a.fixed {
		return
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	voters, _ := peers()
	a.mu.Lock()
	a.settled = a.settled || a.stored == choice{} && len(voters) > 0 // older versions store nothing until they move
	a.mu.Unlock()
	retry := backoff.Backoff{Min: time.Second, Max: 15 * time.Second}
	for ctx.Err() == nil {
		voters, replicas := peers()
		pause, asked, before := recheckInterval, slices.Concat(voters, replicas), readInterfaces()
		if len(asked) == 0 || a.check(ctx, voters, replicas) {
			retry.Reset()
		} else {
			pause = retry.Next()
		}
		if len(voters) > 0 && len(replicas) > 0 {
			// A replica's port remembers the address at which it has reached this node.
			wg.Go(func() { a.askAll(ctx, replicas, a.options(ctx).rank(true, nil)) })
		}
		a.awaitReason(ctx, pause, before, asked, peers)
	}
}

// check lets the members choose the address, and reports whether any of them reaches this node.
func (a *Address) check(ctx context.Context, voters, replicas []string) bool {
	if len(voters) == 0 { // no network of voters exists yet
		return a.choose(ctx, func(candidates []string) []response { return a.askAll(ctx, replicas, candidates) })
	}
	var joinedBy []string
	if a.settledAddress() == "" {
		joinedBy = a.config.Peers()
	}
	return a.choose(ctx, func(candidates []string) []response {
		return ofVoters(a.askAll(ctx, slices.Concat(joinedBy, voters), candidates), voters)
	})
}

// awaitReason blocks until the pause ends, the peers differ from the asked ones, the address leaves the host or
// returns, the address is doubted, or ctx is done.
func (a *Address) awaitReason(ctx context.Context, pause time.Duration, before interfaces, asked []string,
	peers func() (voters, replicas []string)) {
	ctx, cancel := context.WithTimeout(ctx, pause)
	defer cancel()
	defer a.doubted.Store(false)
	var poll, patience <-chan time.Time
	if len(asked) > 0 {
		poll = coalesce.After(pollInterval)
	}
	for current := a.Current(); ; {
		changed := a.config.Changed.Next()
		if voters, replicas := peers(); !slices.Equal(asked, slices.Concat(voters, replicas)) {
			return
		}
		select {
		case <-changed:
		case <-poll:
			switch doubted := a.doubted.Load(); {
			case doubted && isName(current):
				patience = time.After(namePatience)
			case doubted, before.has(current) != readInterfaces().has(current):
				return
			default:
				poll = coalesce.After(pollInterval)
			}
		case <-patience:
			return
		case <-ctx.Done():
			return
		}
	}
}
