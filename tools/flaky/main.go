// Command flaky repeats tests in random orders, and prints each failure with the command that repeats its
// order. Run it as ".ci/run flaky".
//
// A first run of each package measures its tests, so that the quick ones can run more often than the slow ones.
// Packages run one at a time, because some races show only on an idle machine. Others need -load.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"syscall"
	"time"
)

type options struct {
	quick, slow, load int
	seed              int64
}

var errFailures = errors.New("some tests failed")

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, os.Args[1:], os.Stdout)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "flaky:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string, out io.Writer) error {
	var o options
	flags := flag.NewFlagSet("flaky [flags] PACKAGE...", flag.ExitOnError)
	flags.IntVar(&o.quick, "quick", 30, "runs of each test that takes under a second")
	flags.IntVar(&o.slow, "slow", 3, "runs of each other test")
	flags.IntVar(&o.load, "load", 0, "busy loops that compete with the tests, up to one per processor")
	flags.Int64Var(&o.seed, "seed", time.Now().Unix(), "seed of the first order")
	if err := flags.Parse(args); err != nil {
		return err
	}
	packages, err := testedPackages(ctx, flags.Args())
	if err != nil {
		return err
	}
	ctx, stopLoad := context.WithCancel(ctx)
	defer stopLoad()
	for range o.load {
		go spin(ctx)
	}
	var total tally
	for _, pkg := range packages {
		counted, err := repeat(ctx, pkg, o, out)
		if err != nil {
			return err
		}
		fmt.Fprintf(out, "%s: %v\n", pkg, counted)
		total.add(counted)
	}
	fmt.Fprintln(out, total)
	switch {
	case total.failed > 0:
		return errFailures
	case total.passed == 0:
		return errors.New("no test ran")
	}
	return nil
}

// spin keeps a processor busy until ctx is done.
func spin(ctx context.Context) {
	for ctx.Err() == nil {
	}
}

// testedPackages returns the packages that match the patterns and have tests.
func testedPackages(ctx context.Context, patterns []string) ([]string, error) {
	const format = "{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}}{{end}}"
	cmd := exec.CommandContext(ctx, "go", append([]string{"list", "-f", format}, patterns...)...)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("list the packages: %w", err)
	}
	return strings.Fields(string(out)), nil
}

// repeat runs all tests of a package once, and then its quick and its slow tests for their remaining runs.
func repeat(ctx context.Context, pkg string, o options, out io.Writer) (tally, error) {
	first, err := batch{pkg: pkg, count: 1, seed: o.seed}.run(ctx, out)
	if err != nil {
		return tally{}, err
	}
	total := first.tally
	quick, slow := first.split(time.Second)
	for _, b := range []batch{
		{pkg: pkg, tests: quick, count: o.quick - 1, seed: o.seed + 1},
		{pkg: pkg, tests: slow, count: o.slow - 1, seed: o.seed + 2},
	} {
		if len(b.tests) == 0 || b.count < 1 {
			continue
		}
		more, err := b.run(ctx, out)
		if err != nil {
			return total, err
		}
		total.add(more.tally)
	}
	return total, nil
}
