package systemd

import (
	"errors"
	"fmt"
	"strings"

	"go.yaml.in/yaml/v4"
)

// Setting is one key of a configuration file, and what it is to say.
type Setting struct {
	Key    string
	Values []string // one, unless List
	List   bool
}

// Edit returns the text of a configuration file in which the settings say what they are to. All others
// stay, and so do comments.
func Edit(text string, settings []Setting) (string, error) {
	if len(settings) == 0 {
		return text, nil
	}
	before, root := text, &yaml.Node{Kind: yaml.MappingNode}
	if Says(text) {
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
		s.put(root)
	}
	out, err := yaml.Dump(root)
	if err != nil {
		return "", fmt.Errorf("write the configuration: %w", err)
	}
	return before + string(out), nil
}

// Says tells whether a configuration file holds more than comments.
func Says(text string) bool {
	for line := range strings.Lines(text) {
		if line = strings.TrimSpace(line); line != "" && line != "---" && line[0] != '#' {
			return true
		}
	}
	return false
}

// put gives the key of a mapping its value.
func (s Setting) put(mapping *yaml.Node) {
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

// plain returns a text, which is quoted where it would be read as none.
func plain(text string) *yaml.Node {
	n := &yaml.Node{Kind: yaml.ScalarNode, Value: text}
	switch strings.ToLower(text) {
	case "", "~", "null":
		n.Tag, n.Style = "!!str", yaml.DoubleQuotedStyle
	}
	return n
}

// escape has the file's reader take a text as it is, and not for one that names variables.
func escape(text string) string { return strings.ReplaceAll(text, "${", "$${") }
