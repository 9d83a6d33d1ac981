package main

import (
	"errors"
	"os"
	"strings"
	"testing"
)

const sample = `package sample

const debug = 1 > 2 && true

type log struct{ syncs int }

func (l *log) Sync() error { l.syncs += 1; return nil }

func (l *log) commit(leased, fenced bool, votes int) error {
	if leased && !fenced && votes >= 2 {
		return l.Sync()
	}
	return nil
}
`

const sampleTest = `package sample

import "testing"

func TestCommit(t *testing.T) {
	var l log
	l.commit(false, false, 3)
	l.commit(true, false, 2)
	if l.syncs != 1 {
		t.Fail()
	}
	l.commit(true, true, 3)
}
`

func write(t *testing.T, name, content string) {
	t.Helper()
	if err := os.WriteFile(name, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
}

// enterSample changes to a new repository whose main branch has the sample.
func enterSample(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	write(t, "go.mod", "module sample\ngo 1.27\n")
	write(t, "a.go", sample)
	write(t, "a_test.go", sampleTest)
	const script = "git init -b main && git add . && git -c user.name=test -c user.email=test@example.com commit -m sample"
	if _, err := output(t.Context(), "", "sh", "-c", script); err != nil {
		t.Fatal(err)
	}
}

func wantReport(t *testing.T, args string, wantErr error, want ...string) {
	t.Helper()
	var out strings.Builder
	err := run(t.Context(), strings.Fields(args), &out)
	got := strings.ReplaceAll(out.String(), os.Getenv("PWD")+"/", "")
	if got != strings.Join(want, "\n")+"\n" || !errors.Is(err, wantErr) {
		t.Errorf("%s: got error %v and\n%s", args, err, got)
	}
}

func TestUnnoticedChangesAreListed(t *testing.T) {
	enterSample(t)
	wantReport(t, "-all .", errUnnoticed,
		"a.go:10:15: survived: `!fenced` is always true",
		"a.go:10:26: not reached: `votes >= 2` is always true",
		"a.go:11:10: not reached: the error of `l.Sync()` is ignored",
		"4 caught, 0 timed out, 1 survived, 2 not reached")
}

func TestOnlyChangedLinesAreMutated(t *testing.T) {
	enterSample(t)
	wantReport(t, ".", nil, "nothing to mutate in the selected lines; see -since and -all")
	write(t, "a.go", strings.Replace(sample, "+= 1", "-= -1", 1))
	wantReport(t, ".", nil, "1 caught, 0 timed out, 0 survived, 0 not reached")
}

func TestBinaryThatATestBuildsHasTheMutants(t *testing.T) {
	enterSample(t)
	if err := os.Mkdir("tool", 0o700); err != nil {
		t.Fatal(err)
	}
	write(t, "tool/main.go", `package main
		import "os"
		func main() { if len(os.Args) > 1 { os.Exit(1) } }`)
	write(t, "tool/main_test.go", `package main
		import ("os/exec"; "testing")
		func TestRun(t *testing.T) { if exec.Command("go", "run", ".").Run() != nil { t.Fail() } }`)
	wantReport(t, "./tool", errUnnoticed,
		"tool/main.go:3:20: not reached: `len(os.Args) > 1` is always false",
		"tool/main.go:3:39: not reached: `os.Exit(1)` is removed",
		"2 caught, 0 timed out, 0 survived, 2 not reached")
}

func TestHangInUntrackedFileTimesOut(t *testing.T) {
	enterSample(t)
	write(t, "b.go", "package sample\nfunc finish(c chan int) { close(c) }")
	write(t, "b_test.go", `package sample
		import ("testing"; "time")
		func TestFinish(*testing.T) { c := make(chan int); finish(c); select { case <-c: case <-time.After(time.Hour): } }`)
	wantReport(t, "-grace 100ms .", nil, "b.go:2:27: timed out: `close(c)` is removed", "0 caught, 1 timed out, 0 survived, 0 not reached")
}

func TestFailingTestCatchesNothing(t *testing.T) {
	enterSample(t)
	write(t, "a.go", strings.Replace(sample, "+= 1", "+= 2", 1))
	if err := run(t.Context(), []string{"."}, t.Output()); err == nil || !strings.Contains(err.Error(), "TestCommit fails without a mutant") {
		t.Errorf("got error %v", err)
	}
}
