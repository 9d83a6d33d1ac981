package cli

import (
	"io"
	"strings"
	"testing"
)

func TestSlowArchiveCommandsShowActivityOnlyOnTerminal(t *testing.T) {
	t.Parallel()
	n := startRunningNode(t)
	for command, want := range map[string]string{"snapshot": "\rArchiving a snapshot of app: ", "archive test": "\rTesting a restore of app: "} {
		t.Run(command, func(t *testing.T) {
			args := append(strings.Fields(command), "app", "--data-dir", n.data)
			screen, end := openPTY(t)
			(&app{ctx: t.Context(), out: io.Discard, err: end, settings: &settings{}}).main(args)
			if err := end.Close(); err != nil {
				t.Fatal(err)
			}
			shown, _ := io.ReadAll(screen) // a closed pseudoterminal ends with an error instead of EOF
			if !strings.Contains(string(shown), want) {
				t.Errorf("the terminal shows %q, want %q", shown, want)
			}
			if got := call(t, nil, nil, args...).err; strings.Contains(got, want) {
				t.Errorf("without a terminal, the command prints %q", got)
			}
		})
	}
}
