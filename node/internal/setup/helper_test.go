//go:build linux && cgo

package setup

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/node"
)

func TestMain(m *testing.M) {
	node.Guard()
	if len(os.Args) == 3 && os.Args[1] == "setup" { // the child process of probeAs
		found, err := ProbeArchive(context.Background(), strings.TrimPrefix(os.Args[2], "--probe-archive="), "")
		if err == nil {
			err = json.NewEncoder(os.Stdout).Encode(found)
		}
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	os.Exit(m.Run())
}

var testCLI = CLI{
	Flags:         []string{"log-level"},
	EnvName:       func(flag string) string { return "LSNODE_" + strings.ToUpper(strings.ReplaceAll(flag, "-", "_")) },
	ParseVariable: func(_, value string) []string { return strings.Split(value, ",") },
	Printable:     strings.TrimSpace,
}

// startNode runs a node on loopback addresses until the test ends.
func startNode(t *testing.T, cfg node.Config) *node.Running {
	t.Helper()
	if testing.Short() {
		t.Skip("starts a node")
	}
	cfg.Listen, cfg.HTTP = "127.0.0.1:0", "127.0.0.1:0"
	cfg.Logger = slog.New(slog.DiscardHandler)
	running, err := node.Start(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = running.Stop() })
	return running
}
