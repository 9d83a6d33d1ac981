package cli

import (
	"regexp"
	"strings"
	"testing"
)

// "lsnode --help" lists each visible command exactly once, and no line of its output is longer than 80 columns.
func TestOverviewListsEveryCommand(t *testing.T) {
	t.Parallel()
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
	t.Parallel()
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

// The help of "run" and "join" lists the essential flags first, and every flag that is not hidden.
func TestNodeHelpStartsWithEssentialFlags(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"run", "join"} {
		help := call(t, nil, nil, name, "--help").out
		_, rest, _ := strings.Cut(help, "\nFlags:")
		for _, want := range []string{"--name=", "--data-dir=", "--db=", "--token-file=", "--archive=", "--listen=", "--http=",
			"\nDatabases:", "\nGlobal flags:", "--config="} {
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

// The short help fits one screen, points to --help, and has a valid example. Its flags, commands and defaults are
// those of the complete help.
func TestShortHelpFitsOneScreen(t *testing.T) {
	t.Parallel()
	entry := regexp.MustCompile(`(?m)^(  \S+)  .*?(?:\(default: (.*)\))?$`)
	for _, args := range []string{"", "run -h", "join -h", "setup -h"} {
		got := call(t, nil, nil, strings.Fields(args)...)
		text := got.out + got.err
		if strings.Count(text, "\n") > 23 || regexp.MustCompile(`.{81}`).MatchString(text) || !strings.Contains(text, `--help" for`) {
			t.Errorf("lsnode %s exceeds a screen or does not mention --help:\n%s", args, text)
		}
		_, example, ok := strings.Cut(continuation.ReplaceAllString(text, " "), "Example:\n")
		if example, _, _ = strings.Cut(example, "\n"); !ok || checkCall(t, example, true) != nil {
			t.Errorf("lsnode %s: invalid example %q", args, example)
		}
		complete := call(t, nil, nil, strings.Fields(args+" --help")...).out
		for _, m := range entry.FindAllStringSubmatch(text, -1) {
			if !strings.Contains(complete, m[1]) || !strings.Contains(strings.Join(strings.Fields(complete), " "), m[2]) {
				t.Errorf("lsnode %s: the complete help disagrees with %q", args, m[0])
			}
		}
	}
}

func TestHelpStartsWithTheCommandsOwnFlags(t *testing.T) {
	t.Parallel()
	for command, order := range map[string]string{
		"rollback": "timestamp data-dir log-level",
		"setup":    "user await db exec log-level",
		"restore":  "timestamp log-level",
	} {
		help := call(t, nil, nil, command, "--help").out
		if !regexp.MustCompile(`(?s)  --` + strings.ReplaceAll(order, " ", ".*  --")).MatchString(help) {
			t.Errorf("want the flags in the order %s:\n%s", order, help)
		}
	}
}

func TestMistakesGetAHint(t *testing.T) {
	t.Parallel()
	for args, want := range map[string]string{
		"--data-dir d status": `"lsnode COMMAND --data-dir"`,
		"archive --json list": `"lsnode archive COMMAND --json"`,
		"config check " + writeFile(t, t.TempDir()+"/lsnode.yml", "retention: 1d\n"): `did you mean "archive-retention"?`,
	} {
		if got := call(t, nil, nil, strings.Fields(args)...); got.code == 0 || !strings.Contains(got.err, want) {
			t.Errorf("%s: %+v, want %s", args, got, want)
		}
	}
}
