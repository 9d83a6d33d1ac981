package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"time"

	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster"
)

// No command runs the structure check without first reading the file for its checksums, which leaves it in memory. A node
// repeats the check alone when the schema of a malformed database changes, so the benchmark causes damage and removes it.
const (
	causeDamage = "PRAGMA writable_schema=ON; BEGIN; CREATE TABLE shared1(v); CREATE TABLE shared2(v); " +
		"UPDATE sqlite_schema SET rootpage = (SELECT rootpage FROM sqlite_schema WHERE name = 'shared1') WHERE name = 'shared2'; " +
		"COMMIT; PRAGMA writable_schema=RESET"
	removeDamage = "PRAGMA writable_schema=ON; DELETE FROM sqlite_schema WHERE name = 'shared2'; " +
		"PRAGMA writable_schema=RESET; DROP TABLE shared1"
)

// evictInterval is how often the file leaves the page cache in the measurement that imitates a host with little memory.
const evictInterval = 5 * time.Second

// structure measures the structure check on a single server.
func (b *bench) structure(ctx context.Context) error {
	for _, mb := range []int64{max(b.SizeMB/10, 1), b.SizeMB} {
		if err := b.withCheckedServer(ctx, mb, 0, b.structureCost); err != nil {
			return fmt.Errorf("%d MB: %w", mb, err)
		}
	}
	if why := testcluster.SlowDiskMissing(); why != "" {
		b.skip("commits on a slow disk", why)
		return nil
	}
	return b.withCheckedServer(ctx, min(b.SizeMB, slowDiskMB), 1000*mega, b.commitsDuringStructure)
}

// checkedServer is a single server whose structure check is measured.
type checkedServer struct {
	*testcluster.Cluster
	node   *testcluster.Node
	writer *pausingWriter
	mb     int64
}

// withCheckedServer runs a measurement on a new server. If slow is not 0, the server has a slow disk of that size.
func (b *bench) withCheckedServer(ctx context.Context, mb, slow int64, measure func(context.Context, *checkedServer) error) (err error) {
	c, err := b.cluster(fmt.Sprintf("cluster-%d-%d", mb, slow), testcluster.Options{Size: 1, Slow: slow,
		Args: []string{"--audit-interval", "0"}})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	if err := b.fill(firstDB(c), mb*mega); err != nil {
		return err
	}
	w, err := openWriter(firstDB(c), "FULL", commitPause)
	if err != nil {
		return err
	}
	defer w.db.Close()
	if err := b.startFirst(ctx, c); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, time.Duration(b.Rounds)*30*time.Minute)
	defer cancel()
	s := &checkedServer{Cluster: c, node: c.Nodes[0], writer: w, mb: mb}
	if _, err := s.node.Run(ctx, "sync", testcluster.DatabaseName, "--timeout", "10m"); err != nil { // waits for the first scan
		return err
	}
	return measure(ctx, s)
}

// structureCost measures the check's time and memory, starting with the file on disk and in memory.
func (b *bench) structureCost(ctx context.Context, s *checkedServer) error {
	var seconds [2][]float64
	var memory []float64
	err := b.rounds(len(seconds), func(_, cold int) error {
		if err := s.damage(ctx); err != nil {
			return err
		}
		if cold == 1 {
			if err := s.evict(ctx); err != nil {
				return err
			}
		}
		before := readUsage(s.node.PID()).rss
		peak := before
		took, err := s.checkAlone(ctx, func() error { peak = max(peak, readUsage(s.node.PID()).rss); return nil })
		seconds[cold], memory = append(seconds[cold], took.Seconds()), append(memory, float64(peak-before)/mega)
		return err
	})
	if err != nil {
		return err
	}
	b.add(medianFigure(fmt.Sprintf("check of %d MB in memory", s.mb), "s", seconds[0]))
	b.add(medianFigure(fmt.Sprintf("check of %d MB from disk", s.mb), "s", seconds[1]))
	b.add(medianFigure(fmt.Sprintf("most additional memory for %d MB", s.mb), "MB", []float64{slices.Max(memory)}))
	return nil
}

// commitsDuringStructure compares commits during each kind of check with those just before it. A failed commit is an error.
func (b *bench) commitsDuringStructure(ctx context.Context, s *checkedServer) error {
	h := &slowHost{Cluster: s.Cluster, disk: s.SlowDisk(s.node)}
	kinds := []struct {
		name    string
		damaged bool
		run     func(context.Context) (time.Duration, error)
		results [3][]float64 // the ratio, the slowest commit and the duration
	}{
		{name: "the check", damaged: true, run: func(ctx context.Context) (time.Duration, error) {
			return s.checkAlone(ctx, func() error { return nil })
		}},
		{name: "the check with little memory", damaged: true, run: s.checkWithLittleMemory},
		{name: "verify --deep", run: s.verifyDeep},
	}
	err := b.rounds(len(kinds), func(_, i int) error {
		kind := &kinds[i]
		defer h.disk.Limit(testcluster.DiskLimits{})
		if kind.damaged {
			if err := s.damage(ctx); err != nil {
				return err
			}
		}
		if err := h.settle(cheapDisk); err != nil {
			return err
		}
		usual, err := s.writer.commitFor(ctx, b.Time)
		if err := errors.Join(err, s.evict(ctx)); err != nil {
			return err
		}
		var took time.Duration
		during, err := s.writer.commitDuring(func() (err error) { took, err = kind.run(ctx); return err })
		if err != nil {
			return fmt.Errorf("%s: %w", kind.name, err)
		}
		during = lastCommits(during, took)
		for j, value := range []float64{mean(during) / mean(usual), 1000 * slices.Max(during), took.Seconds()} {
			kind.results[j] = append(kind.results[j], value)
		}
		return nil
	})
	if err != nil {
		return err
	}
	for _, kind := range kinds {
		b.add(medianFigure("FULL commit during "+kind.name+" ÷ usual", "ratio", kind.results[0], atMost("median", 2)))
		b.add(medianFigure("slowest commit during "+kind.name, "ms", kind.results[1]))
		b.add(medianFigure(fmt.Sprintf("duration of %s, %d MB", kind.name, s.mb), "s", kind.results[2]))
	}
	return nil
}

// lastCommits returns the commits of the last span of time, and so drops those that preceded the check.
func lastCommits(seconds []float64, span time.Duration) []float64 {
	first := len(seconds) - 1
	for left := span.Seconds() - seconds[first]; left > 0 && first > 0; first-- {
		left -= commitPause.Seconds() + seconds[first-1]
	}
	return seconds[first:]
}

// evict removes the database from the page cache. Closing the file in this process would drop the writer's locks.
func (s *checkedServer) evict(ctx context.Context) error {
	return exec.CommandContext(ctx, "dd", "if="+firstDB(s.Cluster), "iflag=nocache", "count=0").Run()
}

// verifyDeep returns the duration of a successful "lsnode verify --deep".
func (s *checkedServer) verifyDeep(ctx context.Context) (time.Duration, error) {
	start := time.Now()
	_, err := s.node.Run(ctx, "verify", "--deep")
	return time.Since(start), err
}

// damage makes the database malformed, and has the node find that.
func (s *checkedServer) damage(ctx context.Context) error {
	if _, err := s.writer.db.Exec(causeDamage); err != nil {
		return err
	}
	_, verifyErr := s.verifyDeep(ctx)
	found, err := s.structure(ctx)
	if err == nil && !found.Failing() {
		err = errors.Join(fmt.Errorf("verify --deep has not found the damage: %+v", found), verifyErr)
	}
	return err
}

// checkAlone removes the damage, and returns the duration of the check that follows. Meanwhile, it keeps calling poll.
func (s *checkedServer) checkAlone(ctx context.Context, poll func() error) (time.Duration, error) {
	if _, err := s.writer.db.Exec(removeDamage); err != nil {
		return 0, err
	}
	for backoff.Sleep(ctx, 100*time.Millisecond) {
		found, err := s.structure(ctx)
		if err := errors.Join(err, poll()); err != nil {
			return 0, err
		}
		if found != nil && found.State == api.StructureOK {
			return time.Duration(found.DurationMS) * time.Millisecond, nil
		}
	}
	return 0, fmt.Errorf("wait for the check: %w", ctx.Err())
}

// checkWithLittleMemory is like checkAlone, but SQLite's walk finds almost nothing in the page cache.
func (s *checkedServer) checkWithLittleMemory(ctx context.Context) (time.Duration, error) {
	evicted := time.Now()
	return s.checkAlone(ctx, func() error {
		if time.Since(evicted) < evictInterval {
			return nil
		}
		evicted = time.Now()
		return s.evict(ctx)
	})
}

// structure returns the node's result for the database, or nil.
func (s *checkedServer) structure(ctx context.Context) (*api.Structure, error) {
	client := api.Client{Address: s.node.HTTP}
	st, err := client.Status(ctx)
	if err != nil || len(st.Databases) == 0 {
		return nil, err
	}
	return st.Databases[0].Structure, nil
}
