package life

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster"
)

// maxStalls is how many times raiseTiming stalls the primary's host before it gives up.
const maxStalls = 4

// canRaiseTiming reports whether the test can provoke the cluster into lengthening its timeouts. The timeouts
// must not be fixed by a flag, and a failover must be possible. All members must be running, because each must
// confirm that it supports changing the timeouts.
func canRaiseTiming(l *life) bool {
	return l.opts.Timing == "" && canLoseNode(l)
}

// raiseTiming makes the cluster raise its timing level, that is, switch to longer timeouts. To do so it
// stalls the primary's host for longer than the lease, up to maxStalls times. It then checks that every
// node reports the longer lease and lists the change in its history. If the level is already the highest,
// raiseTiming lowers it first.
func (l *life) raiseTiming(ctx context.Context) error {
	before, err := l.timing(ctx)
	if err != nil {
		return err
	}
	if before.Level == "wan" {
		if before, err = l.resetTiming(ctx); err != nil {
			return fmt.Errorf("lower the timing level: %w", err)
		}
	}
	for range maxStalls {
		if err := l.stallPrimary(ctx, time.Duration(before.LeaseMS)*time.Millisecond); err != nil {
			return err
		}
		if _, err := l.awaitHealthy(ctx); err != nil {
			return err
		}
		now, err := l.timing(ctx)
		if err != nil {
			return err
		}
		if now.LeaseMS > before.LeaseMS {
			return l.checkTiming(ctx, now)
		}
	}
	return fmt.Errorf("the timing level is still %s after %d stalls of the primary", before.Level, maxStalls)
}

// resetTiming returns the cluster to the lowest level of automatic timing, and returns the new timing.
//
// A cluster normally adjusts its level automatically. resetTiming restarts a follower with "--timing lan",
// which pins the whole cluster to that level. A second restart without the flag turns automatic adjustment back
// on.
func (l *life) resetTiming(ctx context.Context) (now api.Timing, err error) {
	primary, err := l.WaitPrimary(ctx)
	if err != nil {
		return now, err
	}
	n := l.pickOther(primary)
	for _, setting := range [][]string{{"--timing", "lan"}, nil} {
		if err := n.Terminate(stopTimeout); err != nil {
			return now, err
		}
		n.Args = slices.Concat(l.Args, setting)
		if err := l.start(n); err != nil {
			return now, err
		}
		fixed := setting != nil
		now, err = awaitTiming(ctx, primary, func(t api.Timing) bool { return t.Fixed == fixed })
		if err != nil {
			return now, err
		}
	}
	return now, nil
}

// timing returns the timing level and lease duration that the primary reports.
func (l *life) timing(ctx context.Context) (api.Timing, error) {
	primary, err := l.WaitPrimary(ctx)
	if err != nil {
		return api.Timing{}, err
	}
	return awaitTiming(ctx, primary, func(api.Timing) bool { return true })
}

// awaitTiming polls a node's status until the callback accepts the reported timing level and lease duration.
func awaitTiming(ctx context.Context, n *testcluster.Node, ok func(api.Timing) bool) (api.Timing, error) {
	for {
		s, err := client(n).Status(ctx)
		if err == nil && s.Timing != nil && ok(*s.Timing) {
			return *s.Timing, nil
		}
		select {
		case <-ctx.Done():
			return api.Timing{}, fmt.Errorf("wait for the timing of %s, which is %+v: %w", n, s.Timing,
				errors.Join(err, ctx.Err()))
		case <-time.After(pollInterval):
		}
	}
}

// stallPrimary suspends the primary, its guard process and its application, as a hypervisor would. The stall
// lasts between one and two lease durations.
func (l *life) stallPrimary(ctx context.Context, lease time.Duration) error {
	n, err := l.WaitPrimary(ctx)
	if err != nil {
		return err
	}
	l.writers[n].Pause()
	defer l.writers[n].Resume()
	if err := errors.Join(n.SignalGuards(syscall.SIGSTOP), n.Stop()); err != nil {
		return err
	}
	time.Sleep(lease + time.Duration(l.rng.Int64N(int64(lease))))
	return errors.Join(n.SignalGuards(syscall.SIGCONT), n.Cont())
}

// checkTiming waits until every node's lease is at least as long as expected. Each node's history must also
// list a change to the expected timing level, with a reason.
func (l *life) checkTiming(ctx context.Context, want api.Timing) error {
	for _, n := range l.Nodes {
		if _, err := awaitTiming(ctx, n, func(t api.Timing) bool { return t.LeaseMS >= want.LeaseMS }); err != nil {
			return err
		}
		h, err := client(n).History(ctx)
		if err != nil {
			return err
		}
		if !slices.ContainsFunc(h.Timing, func(c api.TimingChange) bool { return c.Level == want.Level && c.Reason != "" }) {
			return fmt.Errorf("the history of %s has no change to timing %s: %+v", n, want.Level, h.Timing)
		}
	}
	return nil
}
