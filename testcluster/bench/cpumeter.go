package main

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"os"
	"os/exec"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/testcluster"
)

// cpuMeter measures the CPU time of an action, including the work that it causes in some nodes. The zero value covers
// no node.
type cpuMeter struct {
	nodes []*testcluster.Node
	idle  float64 // cores that the nodes use without requests
}

// newCPUMeter returns a meter for the nodes of an idle cluster.
func (b *bench) newCPUMeter(c *testcluster.Cluster) cpuMeter {
	m := cpuMeter{nodes: c.Nodes, idle: math.Inf(1)}
	for range 4 { // the quietest period counts, because the nodes may still be finishing their start
		before, begun := m.nodeTime(), time.Now()
		time.Sleep(b.Time / 10)
		m.idle = min(m.idle, float64(m.nodeTime()-before)/float64(time.Since(begun)))
	}
	return m
}

// measure returns the CPU time of an action in milliseconds. The action returns the CPU time of its own processes.
func (m cpuMeter) measure(action func() (time.Duration, error)) (float64, error) {
	before, begun := m.nodeTime(), time.Now()
	own, err := action()
	idle := time.Duration(m.idle * float64(time.Since(begun)))
	return float64(own+max(0, m.nodeTime()-before-idle)) / float64(time.Millisecond), err
}

// run returns the CPU time of a command in milliseconds.
func (m cpuMeter) run(ctx context.Context, c invocation) (float64, error) {
	return m.measure(func() (time.Duration, error) { return c.run(ctx) })
}

// nodeTime returns the CPU time of the nodes and their helper processes, including helpers that have exited.
func (m cpuMeter) nodeTime() (total time.Duration) {
	for _, n := range m.nodes {
		for _, pid := range n.Processes() {
			total += processCPUTime(pid) + childrenCPUTime(read(fmt.Sprintf("/proc/%d/stat", pid)))
		}
	}
	return total
}

// processCPUTime reads the CPU clock of a process, which is finer than the ticks of [readUsage]. It returns 0 if the process
// has exited.
func processCPUTime(pid int) time.Duration {
	const schedulerClock = 2 // the ID is encoded as in clock_getcpuclockid
	var t unix.Timespec
	if unix.ClockGettime(int32(^pid<<3|schedulerClock), &t) != nil {
		return 0
	}
	return time.Duration(t.Nano())
}

// processesCPUTime returns the sum of the processes' CPU clocks.
func processesCPUTime(pids []int) (total time.Duration) {
	for _, pid := range pids {
		total += processCPUTime(pid)
	}
	return total
}

// commandLimit is the timeout of one measured command or delivery.
const commandLimit = 10 * time.Minute

// invocation describes one run of a program.
type invocation struct {
	argv          []string
	stdin, stdout string // paths; stdin is optional
	// until, if set, is a text near the end of the output. It is for a program that runs until it is stopped.
	until string
}

// run runs the program, which must succeed, and returns its CPU time.
func (c invocation) run(ctx context.Context) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, commandLimit)
	defer cancel()
	out, err := os.Create(c.stdout)
	if err != nil {
		return 0, err
	}
	defer out.Close()
	var messages bytes.Buffer
	cmd := exec.CommandContext(ctx, c.argv[0], c.argv[1:]...)
	cmd.Stdout, cmd.Stderr = out, &messages
	if c.stdin != "" {
		in, err := os.Open(c.stdin)
		if err != nil {
			return 0, err
		}
		defer in.Close()
		cmd.Stdin = in
	}
	if c.until != "" {
		go cancelAtText(ctx, cancel, out, c.until)
	}
	err = cmd.Run()
	if stopped := c.until != "" && endsNear(out, c.until); err != nil && !stopped {
		return 0, fmt.Errorf("run %s: %w: %.500s", strings.Join(c.argv, " "), err, &messages)
	}
	return cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime(), nil
}

// commandOutput runs a program, which must succeed, and returns its standard output.
func commandOutput(ctx context.Context, argv ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, commandLimit)
	defer cancel()
	var messages bytes.Buffer
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Stderr = &messages
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("run %s: %w: %.500s", strings.Join(argv, " "), err, &messages)
	}
	return string(out), nil
}

// cancelAtText polls a growing file, and calls cancel once the text is near its end.
func cancelAtText(ctx context.Context, cancel func(), f *os.File, text string) {
	for ctx.Err() == nil && !endsNear(f, text) {
		time.Sleep(10 * time.Millisecond)
	}
	cancel()
}

// endsNear reports whether the last 4 KiB of a file contain the text.
func endsNear(f *os.File, text string) bool {
	info, err := f.Stat()
	if err != nil {
		return false
	}
	tail := make([]byte, min(info.Size(), 4<<10))
	n, _ := f.ReadAt(tail, info.Size()-int64(len(tail))) // a short read finds less, and the caller polls again
	return bytes.Contains(tail[:n], []byte(text))
}

// requireTool returns a [skipError] unless the program is installed.
func requireTool(name string) error {
	if _, err := exec.LookPath(name); err != nil {
		return &skipError{name + " is not installed"}
	}
	return nil
}

// cpuContender is one way to do a job. Its cost function does the job once, checks the result, and returns the CPU time in
// milliseconds.
type cpuContender struct {
	name string
	cost func() (float64, error)
	most float64 // the target for its ratio to the baseline; unused for the baseline
}

// compareCPU measures a baseline and some contenders in interleaved rounds, and reports each contender's ratio to the
// baseline.
func (b *bench) compareCPU(baseline cpuContender, others ...cpuContender) error {
	all := append([]cpuContender{baseline}, others...)
	costs := make([][]float64, len(all))
	err := b.rounds(len(all), func(round, i int) error {
		cost, err := all[i].cost()
		if err != nil {
			return fmt.Errorf("%s: %w", all[i].name, err)
		}
		costs[i] = append(costs[i], cost)
		logf("%s: round %d, %s: %.1f ms", b.part, round+1, all[i].name, cost)
		return nil
	})
	if err != nil {
		return err
	}
	for i, c := range others {
		b.add(medianFigure("CPU time of "+c.name, "ms", costs[i+1]))
		b.add(ratioFigure("CPU time of "+c.name+" ÷ "+baseline.name, costs[i+1], costs[0], atMost("ratio", c.most)))
	}
	return nil
}
