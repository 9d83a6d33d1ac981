package cli

import (
	"strings"
	"testing"
)

func TestLongFlagWithOneDashIsRejected(t *testing.T) {
	t.Parallel()
	for args, want := range map[string]string{
		"restore -o copy.db -force app":       "as --force\nRun \"lsnode restore --help",
		"restore app -output=copy.db":         "as --output\n",
		"-config lsnode.yml status":           "as --config\n",
		"--log-level warn archive list -json": "as --json\nRun \"lsnode archive list --help",
	} {
		t.Run(args, func(t *testing.T) {
			got := call(t, nil, nil, strings.Fields(args)...)
			if got.code != 2 {
				t.Errorf("exit status = %d, want 2", got.code)
			}
			if !strings.Contains(got.err, want) {
				t.Errorf("got %q, want it to contain %q", got.err, want)
			}
		})
	}
}

func TestValuesAndOtherProgramsMayHaveOneDash(t *testing.T) {
	t.Parallel()
	model := parserOf(t).Model
	for _, args := range []string{"restore -fo copy.db app", "restore -oforce app", "restore --output=-force app", "restore -o -force app",
		"run --name -db", "once -- migrate -db x", "once migrate -db x", "complete restore -help", "demo-app -config x"} {
		if _, err := checkSingleDash(model, strings.Fields(args)); err != nil {
			t.Errorf("%s: got %v, want no error", args, err)
		}
	}
}
