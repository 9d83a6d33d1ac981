//go:build linux && cgo

package setup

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
		{"IDENTITY_HEADER", "archive exec", true},
		{"IDENTITY_PROVIDER", "archive exec", false},
		{"LSNODE_LOG_LEVEL", "exec", true},
		{"https_proxy", "exec", true},
		{"GOMAXPROCS", "exec", true},
		{"BUCKET", "exec", true},
		{"BUCKET_NAME", "exec", false},
		{"SECRET_KEY", "exec on-promote", true},
	} {
		if got := (host{cli: testCLI}).nodeReads(c.name, strings.Fields(c.keys), "name: ${BUCKET}"); got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}
