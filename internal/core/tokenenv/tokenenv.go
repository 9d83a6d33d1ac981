// Package tokenenv keeps the cluster token out of a child process's environment, which debug pages and crash reports
// print. The child gets the path of the token's file instead, so that its lsnode commands still work.
package tokenenv

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/cluster/secure"
)

// The prefixes of the two variables' NAME=VALUE entries.
const (
	token     = "LSNODE_TOKEN="
	tokenFile = "LSNODE_TOKEN_FILE="
)

// ForChild returns a child's environment: the inherited entries, followed by its own. An inherited LSNODE_TOKEN is replaced
// by an LSNODE_TOKEN_FILE that names the token in dataDir, which must be absolute. If the child's own entries set either
// variable, even to nothing, the inherited token is only removed.
func ForChild(inherited, own []string, dataDir string) []string {
	isToken := func(entry string) bool { return strings.HasPrefix(entry, token) && entry != token }
	choosesToken := func(entry string) bool { return strings.HasPrefix(entry, token) || strings.HasPrefix(entry, tokenFile) }
	env := slices.DeleteFunc(slices.Clone(inherited), isToken)
	if len(env) < len(inherited) && !slices.ContainsFunc(own, choosesToken) {
		env = append(env, tokenFile+filepath.Join(dataDir, secure.TokenFile))
	}
	return append(env, own...)
}
