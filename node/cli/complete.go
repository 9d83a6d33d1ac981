package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/alecthomas/kong"
)

// candidate is a word that may stand where the cursor is.
type candidate struct{ word, help string }

// What a shell is told to look for by itself, in place of a candidate.
const (
	anyFile      = ":file"
	anyDirectory = ":directory"
)

// completion finds what may come next on a command line.
type completion struct {
	node  *kong.Node   // the command recognised so far
	flag  *kong.Flag   // whose value is next; nil: none's
	args  int          // positional arguments given so far
	rest  bool         // "--" was given: no flags any more
	given []*kong.Flag // flags that are there
}

// completeWords returns what the last of words may become, given those before it.
// None of them is lsnode itself.
func completeWords(model *kong.Application, words []string) []candidate {
	words = joinAssignments(words)
	c := &completion{node: model.Node}
	if len(words) == 0 {
		words = []string{""}
	}
	last := len(words) - 1
	for _, word := range words[:last] {
		c.take(word)
	}
	return c.candidates(words[last])
}

// joinAssignments undoes what bash does to --flag=value: it makes three words of
// it.
func joinAssignments(words []string) (joined []string) {
	for i := 0; i < len(words); i++ {
		n := len(joined) - 1
		if words[i] != "=" || n < 0 || !strings.HasPrefix(joined[n], "--") || strings.Contains(joined[n], "=") {
			joined = append(joined, words[i])
			continue
		}
		joined[n] += "="
		if i+1 < len(words) {
			i++
			joined[n] += words[i]
		}
	}
	return joined
}

// take goes on by one word that is complete.
func (c *completion) take(word string) {
	switch {
	case c.flag != nil:
		c.flag = nil
	case word == "--":
		c.rest = true
	case strings.HasPrefix(word, "-") && !c.rest:
		name, _, assigned := strings.Cut(word, "=")
		flag := c.find(name)
		if flag == nil {
			return
		}
		c.given = append(c.given, flag)
		if !assigned && !flag.IsBool() {
			c.flag = flag
		}
	default:
		i := slices.IndexFunc(c.node.Children, func(n *kong.Node) bool { return n.Name == word })
		if i < 0 {
			c.args++
			return
		}
		c.node = c.node.Children[i]
	}
}

func (c *completion) flags() []*kong.Flag { return slices.Concat(c.node.AllFlags(true)...) }

// find returns the flag of a name with its dashes, or nil.
func (c *completion) find(name string) *kong.Flag {
	for _, f := range c.flags() {
		if name == "--"+f.Name || f.Short != 0 && name == "-"+string(f.Short) {
			return f
		}
	}
	return nil
}

// candidates returns what a word that has been begun may become.
func (c *completion) candidates(word string) (all []candidate) {
	name, value, assigned := strings.Cut(word, "=")
	switch {
	case c.flag != nil:
		return valuesOf(c.flag.Value, c.flag.PlaceHolder, "", word)
	case strings.HasPrefix(word, "-") && assigned && !c.rest:
		if f := c.find(name); f != nil {
			return valuesOf(f.Value, f.PlaceHolder, name+"=", value)
		}
		return nil
	case !strings.HasPrefix(word, "-") || c.rest:
		for _, n := range c.node.Children {
			if !n.Hidden && strings.HasPrefix(n.Name, word) {
				all = append(all, candidate{n.Name, brief(n.Help)})
			}
		}
		if args := c.node.Positional; len(args) > 0 {
			at := min(c.args, len(args)-1)
			if c.args < len(args) || args[at].IsCumulative() {
				all = append(all, valuesOf(args[at], strings.ToUpper(args[at].Name), "", word)...)
			}
		}
	}
	if c.rest || len(all) > 0 || len(c.node.Children) > 0 && word == "" {
		return all
	}
	for _, f := range c.flags() {
		again := f.IsCumulative() || !slices.Contains(c.given, f)
		if again && strings.HasPrefix("--"+f.Name, word) {
			all = append(all, candidate{"--" + f.Name, brief(f.Help)})
		}
	}
	return all
}

// valuesOf returns the values that v may have, behind prefix; what is told as a
// kind of file the shell knows itself.
func valuesOf(v *kong.Value, kind, prefix, begun string) (all []candidate) {
	if v.Enum != "" {
		before := ""
		if v.IsSlice() { // only the last of several is being written
			before = begun[:strings.LastIndex(begun, ",")+1]
		}
		for _, word := range v.EnumSlice() {
			if strings.HasPrefix(before+word, begun) {
				all = append(all, candidate{prefix + before + word, ""})
			}
		}
		return all
	}
	switch {
	case kind == "DIR":
		return []candidate{{anyDirectory, ""}}
	case kind == "FILE", strings.HasSuffix(kind, "PATH"):
		return []candidate{{anyFile, ""}}
	}
	return nil
}

// brief returns the first sentence of a help text.
func brief(help string) string {
	first, _, _ := strings.Cut(help, ". ")
	return strings.TrimSuffix(strings.Join(strings.Fields(first), " "), ".")
}

type completionCmd struct {
	Shell string `arg:"" enum:"bash,zsh,fish" help:"The shell: ${enum}."`
}

// Run implements "lsnode completion".
func (c *completionCmd) Run(a *app) error {
	if _, err := fmt.Fprint(a.out, completionScripts[c.Shell]); err != nil {
		return fmt.Errorf("write script: %w", err)
	}
	return nil
}

type completeCmd struct {
	Words []string `arg:"" optional:""`
}

// Run implements "lsnode complete", which the scripts call: one candidate a line,
// with what it is behind a tab.
func (c *completeCmd) Run(a *app, k *kong.Kong) error {
	words := c.Words
	if len(words) > 0 && words[0] == "--" {
		words = words[1:]
	}
	var b strings.Builder
	for _, found := range completeWords(k.Model, words) {
		fmt.Fprintf(&b, "%s\t%s\n", found.word, found.help)
	}
	_, err := fmt.Fprint(a.out, b.String())
	return err
}
