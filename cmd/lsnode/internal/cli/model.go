package cli

import (
	"cmp"
	"reflect"
	"slices"
	"strings"
	"sync"

	"github.com/alecthomas/kong"

	"github.com/lsnode/lsnode/internal/core/traits"
)

// kong builds its model of the command line from the tags of [cli]. For all commands, that takes more CPU time than
// everything else that a health check does. A command line is therefore parsed with the model of its own command, and
// code that needs the other commands calls wholeModel.

// wholeModel returns the model of all commands. Callers must not modify it.
var wholeModel = sync.OnceValue(func() *kong.Application {
	parser, err := new(app).parser(new(cli))
	if err != nil {
		panic(err) // only a mistake in a tag causes it
	}
	return parser.Model
})

// onlyCommandOf returns an option that omits all commands except the one that args selects. If args selects none, it omits
// nothing, because the help and the advice for a mistyped command list the commands.
func onlyCommandOf(args []string) kong.Option {
	word, selected := commandWord(args), false
	var others []string
	for field := range reflect.TypeFor[cli]().Fields() {
		if _, isCommand := field.Tag.Lookup("cmd"); !isCommand {
			continue
		}
		if word == cmp.Or(field.Tag.Get("name"), strings.ToLower(field.Name)) {
			selected = true
		} else {
			others = append(others, field.Name)
		}
	}
	if !selected {
		return kong.IgnoreFields()
	}
	return kong.IgnoreFields(`^cli\.(` + strings.Join(others, "|") + `)$`)
}

// commandWord returns the first argument after the global settings, or "" if there is none.
func commandWord(args []string) string {
	for i := 0; i < len(args); i++ {
		flag, _, hasValue := strings.Cut(args[i], "=")
		if flag != "--config" && flag != "--log-level" {
			return args[i]
		}
		if !hasValue {
			i++
		}
	}
	return ""
}

// isSetting reports whether name is a valid key of a configuration file. It recognizes the keys of a node's file without
// the whole model.
func isSetting(name string) bool {
	if traits.Known(name) {
		return isKey(name)
	}
	return slices.Contains(settingNames(), name)
}

// settingNames returns the valid keys of a configuration file, sorted.
func settingNames() []string {
	var names []string
	_ = kong.Visit(wholeModel(), func(n kong.Visitable, next kong.Next) error { // the visitor never returns an error
		if flag, ok := n.(*kong.Flag); ok && isKey(flag.Name) {
			names = append(names, flag.Name)
		}
		return next(nil)
	})
	slices.Sort(names)
	return slices.Compact(names)
}

// isKey reports whether a configuration file can set the named flag.
func isKey(flag string) bool { return configurable(flag) && flag != "config" }
