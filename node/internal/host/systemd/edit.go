package systemd

import (
	"errors"
	"fmt"
	"strings"

	"go.yaml.in/yaml/v4"
)

// Setting is a key in the configuration file and its desired value.
type Setting struct {
	Key    string
	Values []string // exactly one, unless List is set
	List   bool
}

// Edit applies settings to the text of a configuration file and returns the result. It preserves other
// settings and comments.
func Edit(text string, settings []Setting) (string, error) {
	if len(settings) == 0 {
		return text, nil
	}
	before, root := text, &yaml.Node{Kind: yaml.MappingNode}
	if HasSettings(text) {
		var doc yaml.Node
		if err := yaml.Load([]byte(text), &doc); err != nil {
			return "", fmt.Errorf("parse the configuration: %w", err)
		}
		if before, root = "", &doc; root.Kind == yaml.DocumentNode && len(root.Content) == 1 {
			root = root.Content[0]
		}
		if root.Kind != yaml.MappingNode {
			return "", errors.New("parse the configuration: want lines of the form KEY: VALUE")
		}
	}
	for _, s := range settings {
		s.applyTo(root)
	}
	out, err := yaml.Dump(root)
	if err != nil {
		return "", fmt.Errorf("write the configuration: %w", err)
	}
	return before + string(out), nil
}

// HasSettings reports whether a configuration file contains more than comments and blank lines.
func HasSettings(text string) bool {
	for line := range strings.Lines(strings.ReplaceAll(strings.TrimPrefix(text, "\uFEFF"), "\r", "\n")) {
		if line = strings.TrimSpace(line); line != "" && line != "---" && line[0] != '#' {
			return true
		}
	}
	return false
}

// applyTo replaces or appends the setting in a YAML mapping.
func (s Setting) applyTo(mapping *yaml.Node) {
	for i := 0; i+1 < len(mapping.Content); i += 2 {
		if mapping.Content[i].Value == s.Key {
			mapping.Content[i+1] = s.node()
			return
		}
	}
	mapping.Content = append(mapping.Content, plain(s.Key), s.node())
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
