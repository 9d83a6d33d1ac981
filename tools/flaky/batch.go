package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"
)

// batch is one run of "go test".
type batch struct {
	pkg   string
	tests []string // nil selects all
	count int
	seed  int64
}

func (b batch) arguments() []string {
	args := []string{b.pkg, "-timeout=1h", fmt.Sprint("-count=", b.count), fmt.Sprint("-shuffle=", b.seed)}
	if b.tests != nil {
		args = append(args, "-run=^("+strings.Join(b.tests, "|")+")$")
	}
	return args
}

// run runs the batch, and prints its failures to out. A failed test is not an error.
func (b batch) run(ctx context.Context, out io.Writer) (*results, error) {
	cmd := exec.CommandContext(ctx, "go", append([]string{"test", "-json"}, b.arguments()...)...)
	cmd.Stderr = os.Stderr
	// An interrupt must also reach the test binary.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGINT) }
	events, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return nil, fmt.Errorf("test %s: %w", b.pkg, err)
	}
	r, err := readResults(events)
	events.Close()
	exit := cmd.Wait()
	if err := errors.Join(err, ctx.Err()); err != nil {
		return nil, fmt.Errorf("test %s: %w", b.pkg, err)
	}
	if exit != nil && r.failed == 0 { // a build error, a crash or a timeout
		r.fail("outside a test", slices.Concat(slices.Collect(maps.Values(r.output))...))
	}
	for _, f := range r.failures {
		fmt.Fprintf(out, "%sFAILED: %s %s, seed %d\n", f.output, b.pkg, f.test, b.seed)
	}
	if r.failed > 0 {
		fmt.Fprintf(out, "to repeat: go test '%s'\n", strings.Join(b.arguments(), "' '"))
	}
	return r, nil
}

// tally counts runs of top-level tests.
type tally struct{ passed, failed, skipped int }

func (t *tally) add(other tally) {
	t.passed += other.passed
	t.failed += other.failed
	t.skipped += other.skipped
}

func (t tally) String() string {
	return fmt.Sprintf("%d passed, %d failed, %d skipped", t.passed, t.failed, t.skipped)
}

type failure struct {
	test   string
	output []byte // includes the seeds that the test has logged
}

// results holds the outcome of a batch. Its maps are keyed by top-level test.
type results struct {
	tally
	failures []failure
	own      map[string]float64 // seconds that the test took, which excludes its parallel subtests
	subtests map[string]float64 // seconds that its subtests took
	output   map[string][]byte  // of the tests that are running; the empty key has the package's
}

// event is a line of "go test -json".
type event struct {
	Action, Test, Output string
	Elapsed              float64
}

func readResults(events io.Reader) (*results, error) {
	r := &results{own: map[string]float64{}, subtests: map[string]float64{}, output: map[string][]byte{}}
	for decoder := json.NewDecoder(events); decoder.More(); {
		var e event
		if err := decoder.Decode(&e); err != nil {
			return nil, err
		}
		r.record(e)
	}
	return r, nil
}

func (r *results) record(e event) {
	test, _, isSubtest := strings.Cut(e.Test, "/")
	r.output[test] = append(r.output[test], e.Output...)
	if test == "" || isSubtest {
		r.subtests[test] += e.Elapsed
		return
	}
	switch e.Action {
	case "pass":
		r.passed++
		r.own[test] = e.Elapsed
	case "fail":
		r.fail(test, r.output[test])
		r.own[test] = e.Elapsed
	case "skip":
		r.skipped++
	default:
		return
	}
	delete(r.output, test)
}

func (r *results) fail(test string, output []byte) {
	r.failed++
	r.failures = append(r.failures, failure{test, output})
}

// split divides the tests that ran by whether they took less than limit.
func (r *results) split(limit time.Duration) (quick, slow []string) {
	for _, test := range slices.Sorted(maps.Keys(r.own)) {
		if max(r.own[test], r.subtests[test]) < limit.Seconds() {
			quick = append(quick, test)
		} else {
			slow = append(slow, test)
		}
	}
	return quick, slow
}
