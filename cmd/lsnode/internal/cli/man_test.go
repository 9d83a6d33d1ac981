package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/alecthomas/kong"
)

// Each visible command has a man page that lists its flags, except hidden ones. A help line that starts with a
// period is escaped, so that troff does not read it as a formatting command.
func TestManPages(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if got := call(t, nil, nil, "man", dir); got.code != 0 {
		t.Fatalf("status %d: %s", got.code, got.err)
	}
	var c cli
	parser, err := (&app{settings: &settings{}}).parser(&c)
	if err != nil {
		t.Fatal(err)
	}
	leaves := parser.Model.Leaves(true)
	if len(leaves) < 20 {
		t.Fatalf("only %d commands", len(leaves))
	}
	for _, n := range leaves {
		name := "lsnode-" + strings.ReplaceAll(n.Path(), " ", "-")
		text, err := os.ReadFile(filepath.Join(dir, name+".1"))
		if err != nil {
			t.Error(err)
			continue
		}
		page := strings.ReplaceAll(string(text), `\-`, "-")
		for _, flags := range n.AllFlags(true) {
			for _, f := range flags {
				if !strings.Contains(page, "--"+f.Name) {
					t.Errorf("%s doesn't name --%s", name, f.Name)
				}
			}
		}
	}
	if page := commandPage(&kong.Node{Name: "x", Help: "One.\n.two"}); !strings.Contains(page, "\n\\&.two") {
		t.Errorf("a line of the help is a request: %q", page)
	}
}

// --version is equivalent to "lsnode version", with or without a command.
func TestVersionFlag(t *testing.T) {
	t.Parallel()
	want := call(t, nil, nil, "version").out
	for _, args := range [][]string{{"--version"}, {"status", "--version"}} {
		if got := call(t, nil, nil, args...); got.out != want || got.code != 0 {
			t.Errorf("%q: status %d, %q; want %q", args, got.code, got.out, want)
		}
	}
}
