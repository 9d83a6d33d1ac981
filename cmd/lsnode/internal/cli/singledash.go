package cli

import (
	"slices"
	"strings"

	"github.com/alecthomas/kong"
)

// checkSingleDash rejects the name of a long flag after one dash, which is how Litestream spells its flags. The parser
// would read it as several short flags: "-force" would mean "-f -o rce". It returns the command that it has recognized.
func checkSingleDash(model *kong.Application, args []string) (command string, _ error) {
	node := model.Node
	for i := 0; i < len(args) && args[i] != "--"; i++ {
		arg := args[i]
		if child := slices.IndexFunc(node.Children, func(n *kong.Node) bool { return n.Name == arg }); child >= 0 {
			node = node.Children[child]
			continue
		}
		passesOn := node.Passthrough || slices.ContainsFunc(node.Positional, func(v *kong.Value) bool { return v.Passthrough })
		beginsCommand := (node.Name == "once" || node.Name == "on-primary") && !strings.HasPrefix(arg, "-")
		if passesOn || beginsCommand {
			break // the remaining arguments belong to another program
		}
		name, _, _ := strings.Cut(arg, "=")
		for _, flag := range slices.Concat(node.AllFlags(false)...) {
			if name == "-"+flag.Name {
				return node.Path(), usagef("unknown flag %s; write it with two dashes, as --%s", name, flag.Name)
			}
			if !flag.IsBool() && (arg == "--"+flag.Name || arg == "-"+string(flag.Short)) {
				i++ // skip the flag's value
			}
		}
	}
	return node.Path(), nil
}
