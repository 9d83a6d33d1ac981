package demo

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// The demo runs to completion and prints the expected progress messages.
func TestDemo(t *testing.T) {
	testenv.Extended(t, "runs for most of a minute")
	checkDemoOutput(t, Options{}, "n2 and n3 joined", "lag", "which tables the commits changed: account, ", "SIGKILL", "took over", "Unreplicated commits: ", "back as a follower", "Equal on all three", "0 lost",
		"Only the archive", "has restored the database", "All three nodes are restored", "All checks passed")
}

func TestDemoOfTwo(t *testing.T) {
	if os.Getenv("LSNODE_LONG") == "" {
		t.Skip("it is the same story, and runs for half a minute more: LSNODE_LONG=1 runs it")
	}
	checkDemoOutput(t, Options{Two: true}, "n2 joined", "one of the two hosts may fail", "lag", "SIGKILL", "took over", "stored twice", "archive", "back as a follower",
		"Equal on both hosts", "0 lost", "All checks passed")
}

var build = sync.OnceValues(func() (string, error) { return testcluster.Build(context.Background(), "../..") })

func checkDemoOutput(t *testing.T, o Options, all ...string) {
	t.Helper()
	binary, err := build()
	if err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	o.Binary, o.Out, o.Dir = binary, &out, filepath.Join(t.TempDir(), "demo")
	err = Run(t.Context(), o)
	t.Log(out.String())
	if err != nil {
		t.Fatal(err)
	}
	for _, words := range all {
		if !strings.Contains(out.String(), words) {
			t.Errorf("it does not say %q", words)
		}
	}
}

func TestScreen(t *testing.T) {
	for _, test := range []struct {
		terminal bool
		want     string
	}{
		{false, "a\nb\nX\nc\n"},
		{true, "a\nb\n\x1b[2A\x1b[JX\na\nb\n\x1b[2A\x1b[Jc\n\x1b[1A\x1b[J"},
	} {
		var out bytes.Buffer
		s := newScreen(&out, test.terminal)
		s.draw([]string{"a", "b"})
		s.logf("X")
		s.draw([]string{"c"})
		s.draw(nil)
		got := out.String()
		for _, noise := range []string{"\x1b[1m", "\x1b[0m", "   0.0s  "} {
			got = strings.ReplaceAll(got, noise, "")
		}
		if got != test.want {
			t.Errorf("terminal %v: got %q, want %q", test.terminal, got, test.want)
		}
	}
}

func TestNumber(t *testing.T) {
	for in, want := range map[string]string{"0000000000000123": "291", "": "-", "x": "-"} {
		if got := number(in); got != want {
			t.Errorf("number(%q) = %q, want %q", in, got, want)
		}
	}
}
