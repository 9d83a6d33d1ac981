package cli

import (
	"slices"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/node"
	"github.com/lsnode/lsnode/node/config"
)

func TestPeersMayHaveSurroundingSpaces(t *testing.T) {
	t.Parallel()
	got := call(t, nil, nil, "join", "--data-dir", t.TempDir(), "--token", node.NewToken(), "--peers", "a:1 , b, dns:c")
	if got.config == nil {
		t.Fatalf("no node was started: %s", got.err)
	}
	if want := []string{"a:1", "b:7400", "dns:c:7400"}; !slices.Equal(got.config.Peers, want) {
		t.Errorf("peers = %q, want %q", got.config.Peers, want)
	}
}

func TestTokenInPlaceOfItsFileIsNotPrinted(t *testing.T) {
	t.Parallel()
	for command, token := range map[string]string{
		"join --peers 127.0.0.1:1 --token-file":       node.NewToken(),
		"run --db a.db --token-file":                  strings.ToUpper(node.NewToken())[:40],
		"switchover --http 127.0.0.1:1 --token-file":  node.NewToken(),
		"status --http 127.0.0.1:1 --http-token-file": config.NewHTTPToken(),
	} {
		t.Run(command, func(t *testing.T) {
			got := call(t, nil, nil, append(strings.Fields(command), token, "--data-dir", t.TempDir())...)
			if strings.Contains(got.out+got.err, token) {
				t.Errorf("the output has the token: %+v", got)
			}
			if want := "looks like a token"; !strings.Contains(got.err, want) {
				t.Errorf("message = %q, want %q in it", got.err, want)
			}
		})
	}
	got := call(t, nil, nil, "run", "--data-dir", t.TempDir(), "--db", "a.db", "--token-file", "lsn1-token")
	if !strings.Contains(got.err, "lsn1-token") {
		t.Errorf("the message does not name the missing file: %s", got.err)
	}
}
