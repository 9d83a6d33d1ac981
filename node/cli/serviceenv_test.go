//go:build linux && cgo

package cli

import (
	"strings"
	"testing"
)

func TestNodeReadsVariable(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, keys string
		want       bool
	}{
		{"SECRET_KEY", "archive exec", false},
		{"GOOGLE_CLIENT_ID", "archive exec", false},
		{"LSNODE_COMMIT_WAITS", "exec", false},
		{"AWS_ACCESS_KEY_ID", "exec", false},
		{"AWS_ACCESS_KEY_ID", "archive exec", true},
		{"LSNODE_LOG_LEVEL", "exec", true},
		{"https_proxy", "exec", true},
		{"GOMAXPROCS", "exec", true},
		{"BUCKET", "exec", true},
		{"BUCKET_NAME", "exec", false},
		{"SECRET_KEY", "exec on-promote", true},
	} {
		if got := nodeReads(c.name, strings.Fields(c.keys), "name: ${BUCKET}", []string{"log-level"}); got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}

func TestRepeatedCommandsWarn(t *testing.T) {
	t.Parallel()
	for args, want := range map[string]int{
		"run --exec a --exec-primary b --exec-dir c": 0,
		"run --exec a --exec=b":                      1,
		"run --exec-primary=a --exec-primary b":      1,
	} {
		if got := repeatedCommands(strings.Fields(args)); len(got) != want {
			t.Errorf("%s: %q", args, got)
		}
	}
}
