package systemd

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"
)

// Setting is a key in the configuration file and its desired value.
type Setting struct {
	Key    string
	Values []string // exactly one, unless List is set
	List   bool
	Remove bool // delete the key instead of setting it
}

// Edit applies settings to the text of a configuration file and returns the result. It preserves the other
// settings and their comments.
func Edit(text string, settings []Setting) (string, error) {
	if len(settings) == 0 {
		return text, nil
	}
	return rewrite(text, func(root *yaml.Node) {
		for _, s := range settings {
			if s.Remove {
				setKey(root, s.Key, nil)
			} else {
				setKey(root, s.Key, s.node())
			}
		}
	})
}

// Merge copies all settings of the configuration file other into text. It does not expand variables.
func Merge(text, other string) (string, error) {
	from, err := parseMapping(other)
	if err != nil {
		return "", err
	}
	return rewrite(text, func(root *yaml.Node) {
		for i := 0; i+1 < len(from.Content); i += 2 {
			setKey(root, from.Content[i].Value, from.Content[i+1])
		}
	})
}

// rewrite parses a configuration file, calls change on its mapping, and returns the new text.
func rewrite(text string, change func(root *yaml.Node)) (string, error) {
	root, err := parseMapping(text)
	if err != nil {
		return "", err
	}
	comments := ""
	if !HasSettings(text) {
		comments = text
	}
	if change(root); len(root.Content) == 0 {
		return comments, nil
	}
	out, err := yaml.Dump(root)
	if err != nil {
		return "", fmt.Errorf("write the configuration: %w", err)
	}
	return comments + string(out), nil
}

func parseMapping(text string) (*yaml.Node, error) {
	if !HasSettings(text) {
		return &yaml.Node{Kind: yaml.MappingNode}, nil
	}
	root := new(yaml.Node)
	if err := yaml.Load([]byte(text), root); err != nil {
		return nil, fmt.Errorf("parse the configuration: %w", err)
	}
	if root.Kind == yaml.DocumentNode && len(root.Content) == 1 {
		root = root.Content[0]
	}
	if root.Kind != yaml.MappingNode {
		return nil, errors.New("parse the configuration: expected lines of the form KEY: VALUE")
	}
	return root, nil
}

// HasSettings reports whether a configuration file contains more than comments, blank lines and "---" markers.
func HasSettings(text string) bool {
	for line := range strings.Lines(strings.ReplaceAll(text, "\r", "\n")) {
		if line = strings.TrimSpace(line); line != "" && line != "---" && line[0] != '#' {
			return true
		}
	}
	return false
}

// setKey sets a key in a YAML mapping, or removes it if value is nil.
func setKey(mapping *yaml.Node, key string, value *yaml.Node) {
	for i := 0; i+1 < len(mapping.Content); i += 2 {
		if mapping.Content[i].Value != key {
			continue
		}
		if mapping.Content[i+1] = value; value == nil {
			mapping.Content = slices.Delete(mapping.Content, i, i+2)
		}
		return
	}
	if value != nil {
		mapping.Content = append(mapping.Content, plain(key), value)
	}
}

func (s Setting) node() *yaml.Node {
	if !s.List {
		return plain(escape(s.Values[0]))
	}
	list := &yaml.Node{Kind: yaml.SequenceNode, Tag: "!!seq"}
	for _, value := range s.Values {
		list.Content = append(list.Content, plain(escape(value)))
	}
	return list
}

// plain returns a YAML scalar for text, quoted if it would otherwise be parsed as null.
func plain(text string) *yaml.Node {
	n := &yaml.Node{Kind: yaml.ScalarNode, Value: text}
	switch strings.ToLower(text) {
	case "", "~", "null":
		n.Tag, n.Style = "!!str", yaml.DoubleQuotedStyle
	}
	return n
}

// escape protects "${" in text from variable expansion when the configuration is loaded.
func escape(text string) string { return strings.ReplaceAll(text, "${", "$${") }
