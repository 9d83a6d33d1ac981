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
	"time"

	"github.com/lsnode/lsnode/node"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestMain(m *testing.M) {
	node.Guard()
	if len(os.Args) >= 3 && os.Args[1] == "setup" {
		found, err := runChild(os.Args[2])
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

// runChild does the work of a child process of runAs.
func runChild(arg string) (result any, err error) {
	ctx := context.Background()
	switch flag, url, _ := strings.Cut(arg, "="); flag {
	case "--last-commits":
		return LastCommits(ctx, url, nil)
	case "--survey-archive":
		return SurveyArchive(ctx, url, os.Getenv("LSNODE_TOKEN"), nil, time.Second)
	default:
		return ProbeArchive(ctx, url, "")
	}
}

var testCLI = CLI{
	Flags:         []string{"log-level"},
	EnvName:       func(flag string) string { return "LSNODE_" + strings.ToUpper(strings.ReplaceAll(flag, "-", "_")) },
	ParseVariable: func(_, value string) []string { return strings.Split(value, ",") },
	Parse:         parseLiterals,
	Printable:     strings.TrimSpace,
}

// startNode runs a node on loopback addresses until the test ends.
func startNode(t *testing.T, cfg node.Config) *node.Running {
	t.Helper()
	testenv.Extended(t, "starts a node")
	cfg.Listen, cfg.HTTP = "127.0.0.1:0", "127.0.0.1:0"
	cfg.Logger = slog.New(slog.DiscardHandler)
	running, err := node.Start(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = running.Stop() })
	return running
}
