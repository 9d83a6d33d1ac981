//go:build linux && cgo

package cli

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/alecthomas/kong"

	"github.com/lsnode/lsnode/internal/core/traits"
)

// nodeEquivalents holds advice about configuration keys that "lsnode run" ignores because they belong to other
// commands. The advice is part of the message that reports such a key.
var nodeEquivalents = map[string]string{
	"peers":   `only "lsnode join" uses it, which is harmless in a file that all hosts share`,
	"or-join": "a node with peers joins them anyway",
	"port":    `to serve an application, use "proxy: 0.0.0.0:80=127.0.0.1:3000"; lsnode's own ports are "listen" and "http"`,
	"user":    `set the service's user with "lsnode setup --user"`,
	"env":     "put the variables in /etc/lsnode/environment",
}

// unusedKeys returns a message for each key of the configuration file that has no effect on the given commands.
// The parser accepts any command's flag as a key, so a key meant for another command would otherwise go
// unnoticed. The settings of client commands are not reported.
func (s *settings) unusedKeys(model *kong.Application, commands ...string) (messages []string) {
	used := traits.With(traits.Client)
	for _, n := range model.Children {
		if slices.Contains(commands, n.Name) {
			for _, flag := range slices.Concat(n.AllFlags(false)...) {
				used = append(used, flag.Name)
			}
		}
	}
	for _, key := range slices.Sorted(maps.Keys(s.file)) {
		if !slices.Contains(used, key) {
			advice, ok := nodeEquivalents[key]
			if !ok {
				advice = "it is a flag of another command"
			}
			messages = append(messages, fmt.Sprintf("%s:%d: \"lsnode %s\" ignores %q: %s", s.path, s.file[key].line,
				commands[0], key, advice))
		}
	}
	return messages
}

// dependentKeys returns a warning for each configuration key that is set without the setting that enables its feature,
// such as proxy-sync without proxy.
func (s *settings) dependentKeys() (messages []string) {
	isSet := func(key string) bool {
		_, inFile := s.file[key]
		variable, _ := lookupEnv(s.environ, envName(key))
		return inFile || variable != ""
	}
	for _, key := range slices.Sorted(maps.Keys(s.file)) {
		if needs := traits.Needs(key); len(needs) > 0 && !slices.ContainsFunc(needs, isSet) {
			messages = append(messages, fmt.Sprintf("%s:%d: %q has no effect unless %q is set", s.path, s.file[key].line, key, needs[0]))
		}
	}
	return messages
}

// homePaths returns a message for each path in the configuration file that starts with "~". Only a shell
// expands "~", so the node would use a directory that is literally named "~".
func (s *settings) homePaths() (messages []string) {
	for _, key := range slices.Sorted(maps.Keys(s.file)) {
		for _, value := range s.file[key].values {
			if _, path, named := strings.Cut(value, "="); named && key == "db" {
				value = path
			}
			isCommand := traits.Has(key, traits.Program|traits.Hook)
			if strings.HasPrefix(value, "~") && !isCommand {
				messages = append(messages, fmt.Sprintf("%s:%d: %s: \"~\" is not expanded in %s; use an absolute path or ${HOME}",
					s.path, s.file[key].line, key, value))
			}
		}
	}
	return messages
}
