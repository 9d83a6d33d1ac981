package cli

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/alecthomas/kong"
	"go.yaml.in/yaml/v4"

	"github.com/lsnode/lsnode/internal/sys/lazyregexp"
	"github.com/lsnode/lsnode/internal/sys/systemd"
	"github.com/lsnode/lsnode/internal/sys/textfile"
)

// maxConfigFile is the maximum size in bytes of a configuration file or a file of environment variables.
const maxConfigFile = 1 << 20

// settings is a [kong.Resolver] that supplies the flags missing from the command line, first from the
// environment and then from the configuration file.
type settings struct {
	environ  []string // The environment, as "KEY=value" entries.
	fileOnly bool     // use environ only to expand ${NAME} in the file, not to set flags
	path     string   // path of the configuration file; empty if there is none
	file     map[string]fileValue
	// skip holds the line numbers of keys to ignore in the configuration file. Parsing stops at the first
	// invalid key, so "lsnode config check" adds that key's line here and parses again to find the next error.
	skip []int
}

// fileValue is the value of one key in the configuration file.
type fileValue struct {
	line   int
	values []string // exactly one element unless list is true
	list   bool
}

// envName returns the name of a flag's environment variable.
func envName(flag string) string {
	return "LSNODE_" + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

// configurable reports whether a flag can be set in the environment or the configuration file. A variable
// LSNODE_CLUSTER must not change the meaning of a container's health check.
func configurable(flag string) bool {
	return flag != "help" && flag != "version" && flag != "cluster"
}

// env returns the value of an environment variable, or "" if fileOnly is set. Callers treat an empty
// variable as unset.
func (s *settings) env(name string) string {
	if s.fileOnly {
		return ""
	}
	value, _ := lookupEnv(s.environ, name)
	return value
}

// flagVariable returns the value of a flag's environment variable. A hook receives the node's current epoch in
// LSNODE_EPOCH, which is not meant for --epoch: it would select an old state, or one that is not archived yet.
func (s *settings) flagVariable(flag string) string {
	if inHook := s.env("LSNODE_EVENT") != ""; inHook && flag == "epoch" {
		return ""
	}
	return s.env(envName(flag))
}

// load reads the configuration file named by --config or LSNODE_CONFIG, if any. Each key in the file must be a
// flag of some command. Client-only builds skip that check, because they lack the commands that run a node.
func (s *settings) load(args []string) error {
	s.path = cmp.Or(configPath(args), s.env(envName("config")))
	if s.path == "" {
		return nil
	}
	body, err := textfile.Read(s.path, maxConfigFile)
	if err != nil {
		return fmt.Errorf("read configuration: %w", err)
	}
	s.file, err = parseFile(s.path, body, s.environ, s.skip...)
	return err
}

// configPath scans args for the value of --config. The flag parser cannot do this, because the
// configuration file must be loaded before the parser runs.
func configPath(args []string) string {
	path := ""
	for i, arg := range args {
		if arg == "--" {
			break
		}
		if value, ok := strings.CutPrefix(arg, "--config="); ok {
			path = value
		} else if arg == "--config" && i+1 < len(args) {
			path = args[i+1]
		}
	}
	return path
}

// parseFile parses a YAML mapping from keys to scalars or lists of scalars, and replaces ${NAME} in each
// value with that variable from environ. An error about a key or value includes the path and the line number.
// Keys on the lines in skip are ignored.
func parseFile(path, body string, environ []string, skip ...int) (map[string]fileValue, error) {
	root, err := parseMapping(path, body)
	if err != nil {
		return nil, err
	}
	values := map[string]fileValue{}
	for i := 0; i+1 < len(root.Content); i += 2 {
		key, value := root.Content[i], root.Content[i+1]
		if slices.Contains(skip, key.Line) {
			continue
		}
		// A client-only build lacks the flags of "run" and "join", so it must accept unknown keys.
		if !onlyClient && !isSetting(key.Value) {
			return nil, fmt.Errorf("%s:%d: unknown key %q%s", path, key.Line, key.Value, didYouMean(key.Value, settingNames()))
		}
		if first, ok := values[key.Value]; ok {
			return nil, fmt.Errorf("%s:%d: duplicate key %q, first set on line %d", path, key.Line, key.Value, first.line)
		}
		v, err := parseValue(value, environ)
		if err != nil {
			return nil, fmt.Errorf("%s:%d: %s: %w", path, key.Line, key.Value, err)
		}
		v.line = key.Line
		values[key.Value] = v
	}
	return values, nil
}

// parseMapping returns the top-level mapping of a YAML file. It is empty if the file has only comments.
func parseMapping(path, body string) (*yaml.Node, error) {
	if !systemd.HasSettings(body) {
		return new(yaml.Node), nil
	}
	var doc yaml.Node
	if err := yaml.Load([]byte(body), &doc); err != nil {
		return nil, fmt.Errorf("parse %s: %w", path, err)
	}
	root := &doc
	if root.Kind == yaml.DocumentNode && len(root.Content) == 1 {
		root = root.Content[0]
	}
	if root.Kind != yaml.MappingNode {
		return nil, fmt.Errorf("%s:%d: expected lines of the form KEY: VALUE", path, root.Line)
	}
	return root, nil
}

func parseValue(n *yaml.Node, environ []string) (fileValue, error) {
	switch {
	case n.Kind == yaml.ScalarNode && n.Tag == "!!null":
		return fileValue{}, errors.New("value is missing")
	case n.Kind == yaml.ScalarNode:
		value, err := expand(n.Value, environ)
		return fileValue{values: []string{value}}, err
	case n.Kind == yaml.SequenceNode:
		v := fileValue{list: true}
		for _, item := range n.Content {
			if item.Kind != yaml.ScalarNode || item.Tag == "!!null" {
				return fileValue{}, fmt.Errorf("line %d: expected a plain value", item.Line)
			}
			value, err := expand(item.Value, environ)
			if err != nil {
				return fileValue{}, fmt.Errorf("line %d: %w", item.Line, err)
			}
			v.values = append(v.values, value)
		}
		return v, nil
	default:
		return fileValue{}, errors.New("expected a plain value or a list of plain values; write a pair as NAME=VALUE")
	}
}

// Validate implements [kong.Resolver].
func (s *settings) Validate(*kong.Application) error { return nil }

// Resolve implements [kong.Resolver]. It returns a []any for a list of strings, a string for any other
// flag, or nil if neither the environment nor the file sets the flag.
func (s *settings) Resolve(_ *kong.Context, _ *kong.Path, flag *kong.Flag) (any, error) {
	if !configurable(flag.Name) {
		return nil, nil
	}
	list := flag.Target.Kind() == reflect.Slice
	text := !list || flag.Target.Type().Elem().Kind() == reflect.String
	if value := s.flagVariable(flag.Name); value != "" {
		if list && flag.Target.Type().Elem() == reflect.TypeFor[archiveURL]() {
			return toAnySlice(splitURLs(value)), nil
		}
		if list && text {
			return toAnySlice(splitList(value)), nil
		}
		return value, nil
	}
	v, ok := s.file[flag.Name]
	isShorthand := list && !v.list && flag.Tag.Sep == ','
	switch {
	case !ok:
		return nil, nil
	// The flag is a list of non-strings, such as durations. Join the values into one string, which kong splits
	// at the commas and parses as it does on the command line.
	case !text:
		return strings.Join(v.values, ","), nil
	// In the configuration file, "a,b" is shorthand for a list.
	case isShorthand && flag.PlaceHolder == "PATTERN":
		return toAnySlice(splitPaths(v.values[0])), nil
	case isShorthand:
		return toAnySlice(splitList(v.values[0])), nil
	case list:
		return toAnySlice(v.values), nil
	case v.list:
		return nil, fmt.Errorf("%s:%d: %s: expected one value, not a list", s.path, v.line, flag.Name)
	default:
		return v.values[0], nil
	}
}

// addFileLine prefixes an error about a flag's value with the path and line number, if the value came from
// the configuration file.
func (s *settings) addFileLine(err error, args []string) error {
	name := strings.TrimPrefix(leadingFlag.FindString(err.Error()), "--")
	v, ok := s.file[name]
	given := func(arg string) bool { return arg == "--"+name || strings.HasPrefix(arg, "--"+name+"=") }
	if !ok || s.flagVariable(name) != "" || slices.ContainsFunc(args, given) {
		return err
	}
	return fmt.Errorf("%s:%d: %w", s.path, v.line, err)
}

var leadingFlag = lazyregexp.New(`^--[a-z][a-z-]*`)

// splitList splits a list at commas and removes the spaces around each element.
func splitList(text string) []string {
	values := strings.Split(text, ",")
	for i := range values {
		values[i] = strings.TrimSpace(values[i])
	}
	return values
}

var nextPath = lazyregexp.New(`\s*,\s*/`)

// splitPaths splits a list of path patterns at each comma that precedes a slash. A pattern may contain other commas.
func splitPaths(text string) []string {
	paths := nextPath.Split(text, -1)
	for i := 1; i < len(paths); i++ {
		paths[i] = "/" + paths[i]
	}
	return paths
}

func toAnySlice(values []string) []any {
	out := make([]any, len(values))
	for i, v := range values {
		out[i] = v
	}
	return out
}

// misspelledVariables returns a warning for each LSNODE_ variable that resembles a setting but is not one.
// Such variables are not errors, because other software, such as Kubernetes, also uses this prefix.
func (s *settings) misspelledVariables() []string {
	var warnings []string
	for _, entry := range s.environ {
		name, _, _ := strings.Cut(entry, "=")
		flag, ours := strings.CutPrefix(name, envName(""))
		flag = strings.ToLower(strings.ReplaceAll(flag, "_", "-"))
		if !ours || flag == "config" || isSetting(flag) {
			continue
		}
		if near := nearest(flag, append(settingNames(), "config")); near != "" {
			warnings = append(warnings, fmt.Sprintf("unknown environment variable %s is ignored; did you mean %s?",
				name, envName(near)))
		}
	}
	return warnings
}
