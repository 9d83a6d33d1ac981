// Command mutants makes one small change at a time to a package, and lists the changes that no test notices. Run it
// as ".ci/run mutants"; CONTRIBUTING.md describes the output.
//
// Linking a test takes longer than running most of them, so all mutants of a package are compiled into one binary,
// through an overlay that leaves the work tree unchanged. An environment variable enables one of them. A first run of
// each test records which mutants would make a difference to it, and a mutant then runs only against those tests.
package main

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"regexp"
	"strings"
	"syscall"
	"time"
)

type options struct {
	since, with, run string
	files            regexp.Regexp
	all              bool
	grace            time.Duration
}

var errUnnoticed = errors.New("no test notices some of the changes; add a test, or delete the check if it is not needed")

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, os.Args[1:], os.Stdout)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "mutants:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string, out io.Writer) error {
	var o options
	flags := flag.NewFlagSet(".ci/run mutants [flags] PACKAGE...", flag.ExitOnError)
	flags.StringVar(&o.since, "since", "main", "mutate the lines changed since the work tree branched from this `commit`")
	flags.BoolVar(&o.all, "all", false, "mutate all lines")
	flags.TextVar(&o.files, "files", regexp.MustCompile(""), "mutate only the files whose names match this `regexp`")
	flags.StringVar(&o.with, "with", "", "also run the tests of these comma-separated `packages`")
	flags.StringVar(&o.run, "run", ".", "run only the top-level tests that match this `regexp`")
	flags.DurationVar(&o.grace, "grace", 10*time.Second, "a test times out after five times its normal duration plus this")
	if err := flags.Parse(args); err != nil || flags.NArg() == 0 {
		flags.Usage()
		os.Exit(2)
	}
	packages, err := listPackages(ctx, flags.Args()...)
	if err != nil {
		return err
	}
	counts := map[verdict]int{}
	for _, p := range packages {
		err := o.check(ctx, p, func(m mutant, v verdict) {
			counts[v]++
			if v != caught {
				fmt.Fprintf(out, "%s: %s: %s\n", m.position, v, m.change)
			}
		})
		if err != nil {
			return fmt.Errorf("%s: %w", p.ImportPath, err)
		}
	}
	if len(counts) == 0 {
		fmt.Fprintln(out, "nothing to mutate in the selected lines; see -since and -all")
		return nil
	}
	fmt.Fprintf(out, "%d caught, %d timed out, %d survived, %d not reached\n",
		counts[caught], counts[timedOut], counts[survived], counts[notReached])
	if counts[survived]+counts[notReached] > 0 {
		return errUnnoticed
	}
	return nil
}

// check reports the verdict on each selected mutant of a package.
func (o *options) check(ctx context.Context, p goPackage, report func(mutant, verdict)) error {
	lines, err := o.selectLines(ctx, p)
	if err != nil || len(lines) == 0 {
		return err
	}
	mutants, err := findMutants(ctx, p, lines)
	if err != nil || len(mutants) == 0 {
		return err
	}
	work, err := os.MkdirTemp("", "mutants")
	if err != nil {
		return err
	}
	defer os.RemoveAll(work)
	overlay, err := writeOverlay(work, p, mutants)
	if err != nil {
		return err
	}
	tests, err := o.prepareTests(ctx, work, overlay, p)
	if err != nil {
		return err
	}
	for id, m := range mutants {
		v, err := o.judge(ctx, tests, id)
		if err != nil {
			return err
		}
		report(m, v)
	}
	return nil
}

// output runs a command in dir and returns its standard output.
func output(ctx context.Context, dir string, args ...string) (string, error) {
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Dir, cmd.Stderr = dir, &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s", strings.Join(args, " "), err, &stderr)
	}
	return string(out), nil
}
