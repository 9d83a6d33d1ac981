package cli

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/alecthomas/kong"
)

// commandsHead is the introduction of docs/reference/commands.md.
const commandsHead = `# Commands

Every command accepts ` + "`--config FILE`, `--log-level LEVEL` and `--help`" + `. A flag can also be set in
[the configuration file or the environment](configuration.md). The exit status is 0 for success, 1 for failure and 2
for wrong usage.

This page is generated from the help texts by ` + "`" + regenerate + "`" + `.
`

const flagTableHead = "| Flag | Default | Description |\n|---|---|---|\n"

// docs/reference/commands.md matches the page generated from the help texts, and describes every visible command.
func TestCommandsPage(t *testing.T) {
	page := commandsPage(t)
	checkGenerated(t, "commands.md", page)
	for _, n := range parserOf(t).Model.Leaves(true) {
		if !strings.Contains(page, "\n### lsnode "+n.Path()+"\n") {
			t.Errorf("the page lacks lsnode %s; add the command to commandGroups", n.Path())
		}
	}
}

// flagSet is a set of flags that several commands share, and that the page therefore does not repeat.
type flagSet struct {
	flags []*kong.Flag
	note  string // replaces the flags in the section of a command that has them all
}

// commandsPage generates docs/reference/commands.md, with the commands in the order of "lsnode --help".
func commandsPage(t *testing.T) string {
	t.Helper()
	model := parserOf(t).Model
	connection := slices.DeleteFunc(slices.Clone(commandNamed(t, model, "health").Flags), func(f *kong.Flag) bool {
		return f.Name == "json" || f.Name == "cluster"
	})
	output := slices.DeleteFunc(slices.Clone(commandNamed(t, model, "health").Flags), func(f *kong.Flag) bool { return f.Name != "json" })
	const settingsNote = "It accepts the [settings](settings.md) as flags."
	run, join := commandNamed(t, model, "run").Flags, commandNamed(t, model, "join").Flags
	// The section of setup lists only its own flags, and the settings for which it has its own help.
	setup := slices.DeleteFunc(slices.Clone(commandNamed(t, model, "setup").Flags), func(f *kong.Flag) bool { return !hasFlag(join, f) })
	shared := []flagSet{
		{run, settingsNote},
		{join, settingsNote},
		{setup, settingsNote},
		{connection, "It accepts the [connection flags](#connection-flags)."},
		{output, ""},
	}
	index, sections := "\n| Task | Commands |\n|---|---|\n", ""
	var withoutJSON []string
	for _, group := range commandGroups {
		sections += "\n## " + group.title + "\n"
		var links []string
		for _, name := range group.commands {
			leaves := []*kong.Node{commandNamed(t, model, name)}
			if len(leaves[0].Children) > 0 {
				leaves = leaves[0].Leaves(true)
			}
			for _, n := range leaves {
				links = append(links, fmt.Sprintf("[%s](#lsnode-%s)", n.Path(), strings.ReplaceAll(n.Path(), " ", "-")))
				sections += commandSection(n, shared)
				if !slices.Contains(ownFlags(n), "json") {
					withoutJSON = append(withoutJSON, "`"+n.Path()+"`")
				}
			}
		}
		index += fmt.Sprintf("| %s | %s |\n", group.title, strings.Join(links, ", "))
	}
	return commandsHead + index + "\n## JSON output\n\nAll commands except " + strings.Join(withoutJSON, ", ") + " accept this flag:\n\n" +
		flagTableHead + flagRows(output) + "\n## Connection flags\n\n" +
		"These flags select the node that a command contacts. A host with the packaged service needs none of them.\n\n" +
		flagTableHead + flagRows(connection) + sections
}

// hasFlag reports whether one of the flags has the name and the help of f.
func hasFlag(flags []*kong.Flag, f *kong.Flag) bool {
	return slices.ContainsFunc(flags, func(g *kong.Flag) bool { return f.Name == g.Name && f.Help == g.Help })
}

// commandSection returns a command's description, arguments, flags and examples.
func commandSection(n *kong.Node, shared []flagSet) string {
	flags, text := slices.Clone(n.Flags), asCode(n.Help)
	for _, set := range shared {
		rest := slices.DeleteFunc(slices.Clone(flags), func(f *kong.Flag) bool { return hasFlag(set.flags, f) })
		if len(flags)-len(rest) == len(set.flags) {
			flags, text = rest, strings.TrimSpace(text+" "+set.note)
		}
	}
	usage, rows := "lsnode "+n.Path(), ""
	for _, arg := range n.Positional {
		name := strings.ToUpper(strings.NewReplacer("<", "", ">", "", " ...", "…").Replace(arg.Summary()))
		usage += " " + name
		rows += fmt.Sprintf("| `%s` |  | %s |\n", strings.Trim(name, "[]"), asCode(arg.Help))
	}
	section := fmt.Sprintf("\n### lsnode %s\n\n%s\n", n.Path(), text)
	if len(n.Positional) > 0 {
		section += "\nUsage: `" + usage + "`\n"
	}
	if rows += flagRows(flags); rows != "" {
		section += "\n" + strings.Replace(flagTableHead, "Flag", "Argument", 1) + rows
	}
	if all := examples[n.Path()]; len(all) > 0 {
		section += "\n```\n"
		for _, e := range all {
			section += "# " + e.why + "\n" + e.line + "\n"
		}
		section += "```\n"
	}
	return section
}

// flagRows returns a table row for each visible flag.
func flagRows(flags []*kong.Flag) (rows string) {
	for _, f := range flags {
		if f.Hidden {
			continue
		}
		row := settingsRow(f, "")
		if f.Short != 0 {
			row = fmt.Sprintf("| `-%c`,%s", f.Short, strings.TrimPrefix(row, "|"))
		}
		if f.Required {
			row = strings.TrimSuffix(row, "|\n") + "Required. |\n"
		}
		rows += row
	}
	return rows
}
