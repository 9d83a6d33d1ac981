package cli

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/alecthomas/kong"
)

// update makes TestSettingsPage regenerate docs/settings.md.
var update = flag.Bool("update", false, "write docs/settings.md anew")

// settingsHead is the introduction of docs/settings.md.
const settingsHead = `# Settings

All settings of a node, with their defaults. Each is a flag of ` + "`lsnode run` and `lsnode join`" + `, a key of the configuration file,
and a variable of the environment: ` + "`--data-dir DIR`, `data-dir: DIR`, `LSNODE_DATA_DIR=DIR`" + `. How these fit together, and which
change without a restart: [configuration.md](configuration.md).

This page is made from the program: ` + "`go test ./node/cli -run TestSettingsPage -update`" + `.
`

// docs/settings.md matches the page generated from the flag definitions.
func TestSettingsPage(t *testing.T) {
	path := filepath.Join(root, "docs", "settings.md")
	want := settingsPage(t)
	if *update {
		if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	got, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if string(got) != want {
		t.Errorf("docs/settings.md is not what the program says: go test ./node/cli -run TestSettingsPage -update")
	}
}

// settingsPage generates docs/settings.md, with one table per flag group, in the order of the help.
func settingsPage(t *testing.T) string {
	t.Helper()
	model := parserOf(t).Model
	var titles []string
	rows := map[string][]string{}
	seen := map[string]bool{}
	add := func(flags []*kong.Flag, only string) {
		for _, f := range flags {
			if seen[f.Name] || f.Hidden || !configurable(f) {
				continue
			}
			seen[f.Name] = true
			title := "The node"
			if f.Group != nil {
				title = strings.TrimSuffix(f.Group.Title, ":")
			}
			if rows[title] == nil {
				titles = append(titles, title)
			}
			rows[title] = append(rows[title], settingsRow(f, only))
		}
	}
	run, join := commandNamed(t, model, "run"), commandNamed(t, model, "join")
	shared := map[string]bool{}
	for _, name := range ownFlags(join) {
		shared[name] = true
	}
	for _, f := range run.Flags {
		only := ""
		if !shared[f.Name] {
			only = "run"
		}
		add([]*kong.Flag{f}, only)
	}
	add(join.Flags, "join")
	add(model.Flags, "")
	page := settingsHead
	for _, title := range titles {
		page += fmt.Sprintf("\n## %s\n\n| setting | default | |\n|---|---|---|\n%s", title, strings.Join(rows[title], ""))
	}
	return page
}

func commandNamed(t *testing.T, model *kong.Application, name string) *kong.Node {
	t.Helper()
	for _, n := range model.Children {
		if n.Name == name {
			return n
		}
	}
	t.Fatalf("there is no command %s", name)
	return nil
}

// settingsRow returns the table row for a flag. The second argument is "run" or "join" if just that command
// has the flag, and "" otherwise.
func settingsRow(f *kong.Flag, only string) string {
	form := "--" + f.Name
	standard, help := "", f.Help
	switch {
	case f.IsBool():
	case f.Enum != "":
		form += " " + strings.ReplaceAll(f.Enum, ",", `\|`)
		help = strings.TrimSuffix(help, ": "+f.Enum+".") + "."
	case f.Target.Type() == reflect.TypeFor[time.Duration]():
		form += " DURATION"
	default:
		form += " " + cmp.Or(f.PlaceHolder, strings.ToUpper(f.Value.Name))
	}
	if before, defaultText, ok := strings.Cut(help, " Default: "); ok {
		help, standard = before, asCode(strings.TrimSuffix(defaultText, "."))
	}
	if f.HasDefault && f.Default != "" {
		standard = "`" + f.Default + "`"
	}
	if only != "" {
		help = fmt.Sprintf("`lsnode %s` only. %s", only, help)
	}
	return fmt.Sprintf("| `%s` | %s | %s |\n", form, standard, asCode(help))
}

// codeWord matches a word of a help text that should be formatted as code: a flag, path, pattern or
// variable.
var codeWord = regexp.MustCompile("(^|[ (])'?([^ `'(]*(?:--[a-z]|[*=/_<{]|\\.[a-z]{2,4}\\b|[a-z]:[A-Z])[^ `']*?)'?([,.;:)]*)( |$)")

// asCode wraps each code word of a help text in backticks and escapes "|", so that Markdown does not
// interpret them.
func asCode(text string) string {
	// Replace twice: a match consumes the space after it, so one pass misses a code word that directly follows
	// another.
	for range 2 {
		text = codeWord.ReplaceAllString(text, "$1`$2`$3$4")
	}
	return strings.ReplaceAll(text, "|", "\\|")
}
