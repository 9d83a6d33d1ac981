//go:build linux && cgo

package cli

import (
	"path/filepath"
	"slices"
	"testing"

	"github.com/lsnode/lsnode/node/api"
)

// A node sets LSNODE_TOKEN_FILE for its application, whose scripts may still pass a token of their own.
func TestClientsTokenOverridesTheInheritedTokenFile(t *testing.T) {
	t.Parallel()
	n := startNode(t, "lsn1-a", tableStatus())
	inherited := "LSNODE_TOKEN_FILE=" + writeFile(t, filepath.Join(t.TempDir(), "token"), "lsn1-b")
	if got := call(t, []string{inherited}, nil, "pause", "--http", n.address, "--token", "lsn1-a"); got.code != 0 {
		t.Errorf("with --token: %+v, want success", got)
	}
	if got := call(t, []string{inherited, "LSNODE_TOKEN=lsn1-a"}, nil, "pause", "--http", n.address); got.code != 0 {
		t.Errorf("with LSNODE_TOKEN: %+v, want success", got)
	}
}

func TestOnceReplacesTheTokenOnlyByAReadableFile(t *testing.T) {
	t.Setenv("LSNODE_TOKEN", "lsn1-a")
	var c onceCmd
	c.DataDir = t.TempDir()
	if !slices.Contains(c.environment(), "LSNODE_TOKEN=lsn1-a") {
		t.Error("the command gets no token, although there is no token file")
	}
	file := writeFile(t, filepath.Join(c.DataDir, api.TokenFile), "lsn1-a\n")
	env := c.environment()
	if slices.Contains(env, "LSNODE_TOKEN=lsn1-a") {
		t.Error("the command inherits the token, although it can read the token file")
	}
	if !slices.Contains(env, "LSNODE_TOKEN_FILE="+file) {
		t.Error("the command does not get the token file's path")
	}
}
