package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os/exec"
	"strconv"
	"strings"
	"time"

	"github.com/lsnode/lsnode/testcluster"
)

// tenants checks that the cost per request and per tenant does not grow with the number of tenants, and that signups
// are durable and do not disturb other tenants.
func (b *bench) tenants(ctx context.Context) error {
	if err := b.tenantChanges(ctx); err != nil {
		return err
	}
	if err := b.tenantRequests(ctx); err != nil {
		return err
	}
	if b.Parts == "all" || strings.Contains(b.Parts, "tenant-archive") {
		return nil // it runs as a part of its own
	}
	return b.tenantArchive(ctx)
}

// tenantRequests measures requests and signups.
func (b *bench) tenantRequests(ctx context.Context) error {
	single, err := b.startSite(ctx, 1, 0)
	if err != nil {
		return err
	}
	base, err := b.requestCosts(ctx, single)
	if single.close(); err != nil || b.Tenants < 2 {
		return err
	}
	s, err := b.startSite(ctx, b.Tenants, 0)
	if err != nil {
		return err
	}
	defer s.close()
	costs, err := b.requestCosts(ctx, s)
	if err != nil {
		return err
	}
	for i, c := range costs {
		b.add(medianFigure(c.name+", 1 tenant", c.unit, base[i].rounds))
		b.add(medianFigure(fmt.Sprintf("%s, %d tenants", c.name, s.tenants), c.unit, c.rounds))
		b.add(ratioFigure(fmt.Sprintf("%s, %d tenants ÷ 1 tenant", c.name, s.tenants), c.rounds, base[i].rounds, atMost("ratio", 2)))
	}
	for _, measure := range []func(context.Context, *tenantSite) error{b.followerReads, b.signups, b.signupFailures} {
		if err := measure(ctx, s); err != nil {
			return err
		}
	}
	return nil
}

// requestCost is the CPU time or the number of system calls of all nodes per request, in each round.
type requestCost struct {
	name, unit string
	rounds     []float64
}

// requestCosts measures three kinds of requests, from one client to one tenant. It subtracts what the nodes use
// in the same time without requests, which the part "idle" measures.
func (b *bench) requestCosts(ctx context.Context, s *tenantSite) (costs []requestCost, err error) {
	primary, err := s.WaitPrimary(ctx)
	if err != nil {
		return nil, err
	}
	awaitIdle(ctx, s.pids())
	v, follower := s.newVisitor(), s.followers(primary)[0]
	for _, kind := range []struct {
		name, method string
		node         *testcluster.Node
	}{
		{"a GET on the primary", http.MethodGet, primary},
		{"a synced POST through a follower", http.MethodPost, follower},
		{"a GET on a follower", http.MethodGet, follower},
	} {
		load := func(d time.Duration) (requests float64, err error) {
			for began := time.Now(); err == nil && (requests == 0 || time.Since(began) < d); requests++ {
				_, err = v.request(ctx, kind.node, kind.method, tenantName(0))
			}
			return requests, err
		}
		if _, err := load(0); err != nil { // the first request of a term checks every database
			return nil, err
		}
		cpu, calls := requestCost{name: "CPU for " + kind.name, unit: "ms"}, requestCost{name: "system calls for " + kind.name}
		var countErr error
		for range b.Rounds {
			var requests float64
			idle, idleErr := measureWork(s.pids(), func() { pause(ctx, b.Time) })
			busy, busyErr := measureWork(s.pids(), func() { requests, err = load(b.Time) })
			if err != nil {
				return nil, err
			}
			cpu.rounds = append(cpu.rounds, (busy.cpu-idle.cpu).Seconds()*1000/requests)
			calls.rounds, countErr = append(calls.rounds, (busy.calls-idle.calls)/requests), cmp.Or(countErr, idleErr, busyErr)
		}
		if countErr != nil {
			b.skip(calls.name, countErr.Error())
			calls.rounds = nil
		}
		costs = append(costs, cpu, calls)
	}
	return costs, nil
}

// awaitIdle waits up to a minute for the processes to use less than a fifth of a core. A node checkpoints each
// database once after its start.
func awaitIdle(ctx context.Context, pids []int) {
	const sample = 2 * time.Second
	for range time.Minute / sample {
		before := readUsage(pids...)
		if pause(ctx, sample); ctx.Err() != nil || percent(before, readUsage(pids...), sample) < 20 {
			return
		}
	}
}

// processWork is what processes have used during a measurement.
type processWork struct {
	cpu   time.Duration
	calls float64 // system calls
}

// measureWork returns what the processes use while work runs. After an error, only the CPU time is valid.
//
// perf counts the system calls in the kernel. A tracer such as strace would slow a node with thousands of databases
// until it loses its lease.
func measureWork(pids []int, work func()) (processWork, error) {
	return measureCalls(pids, "raw_syscalls:sys_enter", work)
}

// measureCalls is like [measureWork], but counts the given comma-separated perf events.
func measureCalls(pids []int, events string, work func()) (used processWork, err error) {
	var ids []string
	for _, pid := range pids {
		ids = append(ids, strconv.Itoa(pid))
	}
	// perf counts while its child runs. The child reports its start, and exits when its input is closed.
	cmd := exec.Command("perf", "stat", "-x", " ", "-e", events, "-p", strings.Join(ids, ","),
		"--", "sh", "-c", "echo; cat")
	var report strings.Builder
	cmd.Stderr = &report
	stop, inErr := cmd.StdinPipe()
	started, outErr := cmd.StdoutPipe()
	if err = errors.Join(inErr, outErr); err == nil {
		err = cmd.Start()
	}
	if err == nil {
		_, _ = started.Read(make([]byte, 1)) // Wait reports a failure.
	}
	before := readUsage(pids...)
	work()
	used.cpu = readUsage(pids...).cpu - before.cpu
	if err == nil {
		err = errors.Join(stop.Close(), cmd.Wait())
	}
	for _, line := range strings.SplitN(strings.TrimSpace(report.String()), "\n", 1+strings.Count(events, ",")) {
		var calls float64
		if err == nil {
			_, err = fmt.Sscan(line, &calls)
		}
		used.calls += calls
	}
	if err != nil {
		return used, fmt.Errorf("count system calls with perf, which needs root: %w: %.200s", err, report.String())
	}
	return used, nil
}

// writeInBackground writes to random ones of the first tenants until stop is called.
func (s *tenantSite) writeInBackground(ctx context.Context, through *testcluster.Node) (stop func() (writes, failed int)) {
	v, tenants, done := s.newVisitor(), s.tenants, make(chan struct{})
	running, cancel := context.WithCancel(ctx)
	writes, failed := 0, 0
	go func() {
		defer close(done)
		for ; running.Err() == nil; pause(running, 5*time.Millisecond) {
			writes++
			if _, err := v.request(ctx, through, http.MethodPost, tenantName(rand.IntN(tenants))); err != nil {
				logf("tenants: %v", err)
				failed++
			}
		}
	}()
	return func() (int, int) {
		cancel()
		<-done
		return writes, failed
	}
}

// followerReads measures how many reads the followers serve themselves while other tenants write. The visitor
// alternates between the followers, and every tenth request is a write.
func (b *bench) followerReads(ctx context.Context, s *tenantSite) error {
	primary, err := s.WaitPrimary(ctx)
	if err != nil {
		return err
	}
	defer s.writeInBackground(ctx, primary)()
	v, followers := s.newVisitor(), s.followers(primary)
	reads, local := 0, 0
	for i, began := 0, time.Now(); reads == 0 || time.Since(began) < b.Time; i++ {
		n, method := followers[i%2], http.MethodGet
		if i%10 == 0 {
			method = http.MethodPost
		}
		server, err := v.request(ctx, n, method, tenantName(rand.IntN(s.tenants)))
		if err != nil {
			return err
		}
		if method == http.MethodGet {
			if reads++; server == n.Name {
				local++
			}
		}
	}
	b.add(figure{Name: "reads that a follower serves itself", Unit: "%", Count: reads,
		Values: values{"share": 100 * float64(local) / float64(reads)}, Aims: []aim{atLeast("share", 99)}})
	b.add(figure{Name: "bytes that the proxy adds to a response's header", Unit: "bytes", Count: reads,
		Values: values{"max": float64(v.mostAdded)}, Aims: []aim{atMost("max", 600)}})
	return nil
}

// signups creates tenants while others write, and reads each new tenant's first page on another follower.
func (b *bench) signups(ctx context.Context, s *tenantSite) error {
	primary, err := s.WaitPrimary(ctx)
	if err != nil || b.Signups == 0 {
		return err
	}
	followers := s.followers(primary)
	stop := s.writeInBackground(ctx, followers[0])
	var took []int64
	for i := 0; i < b.Signups && err == nil; i++ {
		v, tenant, began := s.newVisitor(), tenantName(s.tenants), time.Now()
		if _, err = v.request(ctx, followers[0], http.MethodPut, tenant); err == nil {
			took = append(took, int64(time.Since(began)))
			s.tenants++
			_, err = v.request(ctx, followers[1], http.MethodGet, tenant)
		}
	}
	writes, failed := stop()
	b.add(figure{Name: "time for a signup", Unit: "ms", Count: len(took), Values: percentiles(took, time.Millisecond)})
	b.add(figure{Name: fmt.Sprintf("other tenants' failed writes during %d signups", len(took)), Count: writes,
		Values: values{"failed": float64(failed)}, Aims: []aim{atMost("failed", 0)}})
	return err
}

// signupFailures kills the primary and its guard as soon as a signup is confirmed, and counts the lost tenants.
func (b *bench) signupFailures(ctx context.Context, s *tenantSite) error {
	runs, lost := 0, 0
	// After a loss, the nodes no longer agree on the number of tenants.
	for ; runs < b.Failures && lost == 0; runs++ {
		old, err := s.settle(ctx, nil)
		if err != nil {
			return err
		}
		tenant := tenantName(s.tenants)
		if _, err := s.newVisitor().request(ctx, s.followers(old)[runs%2], http.MethodPut, tenant); err != nil {
			return err
		}
		logf("tenants: host failure %d of %d", runs+1, b.Failures)
		old.Crash()
		s.tenants++
		primary, err := s.settle(ctx, old)
		if err == nil {
			_, err = s.newVisitor().request(ctx, primary, http.MethodGet, tenant)
		}
		if errors.Is(err, errNoTenant) {
			lost++
		} else if err != nil {
			return err
		}
	}
	if runs > 0 {
		b.add(figure{Name: fmt.Sprintf("confirmed signups lost in %d host failures", runs), Count: runs,
			Values: values{"lost": float64(lost)}, Aims: []aim{atMost("lost", 0)}})
	}
	return nil
}
