package tokenenv

import (
	"strings"
	"testing"
)

func TestForChild(t *testing.T) {
	for _, tt := range []struct{ name, inherited, own, want string }{
		{"token", "A=1 LSNODE_TOKEN=secret", "B=2", "A=1 LSNODE_TOKEN_FILE=/data/cluster.token B=2"},
		{"no token", "A=1", "B=2", "A=1 B=2"},
		{"empty token", "LSNODE_TOKEN= LSNODE_TOKEN_FILE=/f", "", "LSNODE_TOKEN= LSNODE_TOKEN_FILE=/f"},
		{"own token", "LSNODE_TOKEN=secret", "LSNODE_TOKEN=own", "LSNODE_TOKEN=own"},
		{"own file", "LSNODE_TOKEN=secret", "LSNODE_TOKEN_FILE=/own", "LSNODE_TOKEN_FILE=/own"},
		{"cleared token", "LSNODE_TOKEN=secret", "LSNODE_TOKEN=", "LSNODE_TOKEN="},
	} {
		t.Run(tt.name, func(t *testing.T) {
			got := strings.Join(ForChild(strings.Fields(tt.inherited), strings.Fields(tt.own), "/data"), " ")
			if got != tt.want {
				t.Errorf("ForChild() = %q, want %q", got, tt.want)
			}
		})
	}
}
