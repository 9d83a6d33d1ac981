package cli

import (
	"strings"
	"testing"
)

// "lsnode --help" lists each visible command exactly once, and no line of its output is longer than 80 columns.
func TestOverviewListsEveryCommand(t *testing.T) {
	overview := call(t, nil, nil, "--help").out
	for _, n := range parserOf(t).Model.Children {
		if count := strings.Count(overview, "\n  "+n.Name+" "); !n.Hidden && count != 1 {
			t.Errorf("%s is listed %d times; add it to commandGroups", n.Name, count)
		}
	}
	for line := range strings.SplitSeq(overview, "\n") {
		if len(line) > 80 {
			t.Errorf("line is too long: %s", line)
		}
	}
}

func TestHelpCommand(t *testing.T) {
	for _, command := range []string{"", "run", "archive list"} {
		want := call(t, nil, nil, strings.Fields(command+" --help")...)
		if got := call(t, nil, nil, strings.Fields("help "+command)...); got.code != 0 || got.out != want.out {
			t.Errorf("help %s: %+v, want %s", command, got, want.out)
		}
	}
	for _, line := range []string{"promote", "promote n2", "help promote"} {
		got := call(t, nil, nil, strings.Fields(line)...)
		if got.code != 2 || !strings.Contains(got.err, `did you mean "switchover"?`) || strings.Contains(got.err, "remove") {
			t.Errorf("%s: %+v", line, got)
		}
	}
}

// The help of "run" and "join" starts with the essential flags, ends with the examples, and lists every flag
// that is not hidden.
func TestNodeHelpStartsWithEssentialFlags(t *testing.T) {
	for _, name := range []string{"run", "join"} {
		help := call(t, nil, nil, name, "--help").out
		rest := help
		for _, want := range []string{"--name=", "--data-dir=", "--db=", "--token-file=", "--archive=", "--listen=", "--http=",
			"\nDatabases:", "\nGlobal flags:", "--config=", "\nExamples:"} {
			var found bool
			if _, rest, found = strings.Cut(rest, want); !found {
				t.Fatalf("%s --help: %q is missing or out of order:\n%s", name, want, help)
			}
		}
		for _, f := range commandNamed(t, parserOf(t).Model, name).Flags {
			if !f.Hidden && !strings.Contains(help, "  --"+f.Name) {
				t.Errorf("%s --help does not list --%s", name, f.Name)
			}
		}
	}
}
