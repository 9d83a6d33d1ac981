package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

type verdict string

const (
	caught     verdict = "caught"      // a test fails
	timedOut   verdict = "timed out"   // a test hangs, or the machine is overloaded
	survived   verdict = "survived"    // the code behaves differently in a test, which passes nevertheless
	notReached verdict = "not reached" // no test creates the situation in which the change matters
)

// A test is one top-level test function.
type test struct {
	binary, dir, name string
	goFlags           string        // GOFLAGS, with which a binary that the test builds has the mutants too
	duration          time.Duration // without a mutant
	reaches           []string      // IDs of the mutants that would make a difference to it
}

var testName = regexp.MustCompile(`(?m)^(Test|Fuzz|Example)\S*$`)

// prepareTests builds the tests for a mutated package, traces each, and returns them with the fastest first.
func (o *options) prepareTests(ctx context.Context, work, overlay string, mutated goPackage) ([]test, error) {
	with := strings.FieldsFunc(o.with, func(r rune) bool { return r == ',' })
	packages, err := listPackages(ctx, append(with, mutated.ImportPath)...)
	if err != nil {
		return nil, err
	}
	goFlags, err := output(ctx, "", "go", "env", "GOFLAGS")
	if err != nil {
		return nil, err
	}
	goFlags = strings.TrimSpace(goFlags) + " '-overlay=" + overlay + "'"
	var tests []test
	for i, p := range packages {
		if len(p.TestGoFiles)+len(p.XTestGoFiles) == 0 {
			continue
		}
		binary := filepath.Join(work, fmt.Sprintf("%s%d.test", p.Name, i))
		if _, err := output(ctx, "", "go", "test", "-c", "-vet=off", "-overlay", overlay, "-o", binary, p.ImportPath); err != nil {
			return nil, err
		}
		names, err := output(ctx, p.Dir, binary, "-test.list", o.run)
		if err != nil {
			return nil, err
		}
		for _, name := range testName.FindAllString(names, -1) {
			t := test{binary: binary, dir: p.Dir, name: name, goFlags: goFlags}
			if err := o.trace(ctx, &t, filepath.Join(work, "trace")); err != nil {
				return nil, err
			}
			tests = append(tests, t)
		}
	}
	slices.SortFunc(tests, func(a, b test) int { return cmp.Compare(a.duration, b.duration) })
	return tests, nil
}

// trace runs a test without a mutant, and sets its duration and the mutants that it reaches.
func (o *options) trace(ctx context.Context, t *test, path string) error {
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		return err
	}
	start := time.Now()
	if out, err := o.runTest(ctx, *t, 10*time.Minute, "MUTANT_TRACE="+path); err != nil {
		return fmt.Errorf("%s fails without a mutant: %w\n%s", t.name, err, out)
	}
	ids, err := os.ReadFile(path)
	t.duration, t.reaches = time.Since(start), strings.Fields(string(ids))
	return err
}

// judge runs the tests that reach a mutant, until one fails.
func (o *options) judge(ctx context.Context, tests []test, id int) (verdict, error) {
	result := notReached
	for _, t := range tests {
		if !slices.Contains(t.reaches, strconv.Itoa(id)) {
			continue
		}
		switch _, err := o.runTest(ctx, t, 5*t.duration+o.grace, "MUTANT_ID="+strconv.Itoa(id)); {
		case errors.Is(err, context.DeadlineExceeded):
			return timedOut, nil
		case errors.As(err, new(*exec.ExitError)):
			return caught, nil
		case err != nil:
			return "", err
		}
		result = survived
	}
	return result, nil
}

// runTest runs a test with one more environment variable. A test that crashes or hangs does not clean up, so runTest
// removes its temporary files and kills its process group.
func (o *options) runTest(ctx context.Context, t test, limit time.Duration, variable string) ([]byte, error) {
	temp, err := os.MkdirTemp("", "m") // short, because the path of a Unix socket is limited
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(temp)
	if err := os.Chmod(temp, os.ModeSticky|0o777); err != nil { // some tests act as other users
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	cmd := exec.CommandContext(ctx, t.binary, "-test.run=^"+t.name+"$", "-test.failfast")
	cmd.Dir, cmd.WaitDelay, cmd.SysProcAttr = t.dir, o.grace, &syscall.SysProcAttr{Setpgid: true}
	cmd.Env = append(cmd.Environ(), "TMPDIR="+temp, "GOFLAGS="+t.goFlags, variable)
	out, err := cmd.CombinedOutput()
	if cmd.Process != nil {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // fails if no process is left
	}
	if err == nil || errors.Is(err, exec.ErrWaitDelay) {
		return out, nil
	}
	return out, cmp.Or(ctx.Err(), err)
}
