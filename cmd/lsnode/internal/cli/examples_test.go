package cli

import (
	"regexp"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

// Every visible command shows examples in its help, before its flags, and every example parses as a valid
// invocation of its command.
func TestExamples(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "is slow")
	paths := map[string]bool{}
	for _, leaf := range model(t).Leaves(true) {
		paths[leaf.Path()] = true
		if len(examples[leaf.Path()]) == 0 {
			t.Errorf("%s has none", leaf.Path())
		}
		help := call(t, nil, nil, append(strings.Fields(leaf.Path()), "--help")...).out
		beforeFlags := help[:regexp.MustCompile(`(?m)^ +(-\w, )?--\w`).FindStringIndex(help)[0]]
		for _, e := range examples[leaf.Path()] {
			if !strings.Contains(beforeFlags, "# "+e.why+"\n") || !strings.Contains(beforeFlags, e.line+"\n") {
				t.Errorf("%s --help does not show %q before its flags: %s", leaf.Path(), e.line, help)
			}
		}
	}
	bookmark := walstream.Position{Epoch: 1, TXID: 2}.Bookmark()
	for path, all := range examples {
		if !paths[path] {
			t.Errorf("%s: there is no such command", path)
		}
		for _, e := range all {
			parser, err := (&app{settings: new(settings)}).parser(new(cli))
			if err != nil {
				t.Fatal(err)
			}
			command, _, _ := strings.Cut(e.line, " > ")
			args := splitLine(strings.ReplaceAll(command, "BOOKMARK", bookmark))
			read, err := parser.Parse(args[1:])
			if err != nil || args[0] != "lsnode" || commandOf(read) != path || e.why == "" {
				t.Errorf("%s: example %q: %v", path, e.line, err)
			}
		}
	}
}

// splitLine splits a command line at spaces outside single quotes.
func splitLine(line string) (args []string) {
	for i, part := range strings.Split(line, "'") {
		if i%2 == 1 {
			args = append(args, part)
		} else {
			args = append(args, strings.Fields(part)...)
		}
	}
	return args
}
