package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/alecthomas/kong"
)

// candidate is a possible completion of the word at the cursor, with its description.
type candidate struct{ word, help string }

// These special candidates tell the shell's completion script to offer file or directory names.
const (
	anyFile      = ":file"
	anyDirectory = ":directory"
)

// completion is the parser state after the words that precede the cursor.
type completion struct {
	node        *kong.Node   // the command recognized so far
	flag        *kong.Flag   // the flag whose value comes next, or nil
	args        int          // number of positional arguments so far
	afterDashes bool         // true after "--", which ends the flags
	given       []*kong.Flag // flags already on the command line
}

// completeWords returns the shell completions for the last word of a command line. The words argument is that
// command line, without the program name.
func completeWords(model *kong.Application, words []string) []candidate {
	words = joinAssignments(words)
	c := &completion{node: model.Node}
	if len(words) == 0 {
		words = []string{""}
	}
	last := len(words) - 1
	for _, word := range words[:last] {
		c.consume(word)
	}
	return c.candidates(words[last])
}

// joinAssignments rejoins "--flag=value", which bash splits into three words.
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

// consume updates the completion state with one fully typed word of the command line.
func (c *completion) consume(word string) {
	switch {
	case c.flag != nil:
		c.flag = nil
	case word == "--":
		c.afterDashes = true
	case strings.HasPrefix(word, "-") && !c.afterDashes:
		name, _, assigned := strings.Cut(word, "=")
		flag := c.findFlag(name)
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

// findFlag returns the flag with the given name, such as "--db" or "-o", or nil if there is none.
func (c *completion) findFlag(name string) *kong.Flag {
	for _, f := range c.flags() {
		if name == "--"+f.Name || f.Short != 0 && name == "-"+string(f.Short) {
			return f
		}
	}
	return nil
}

// candidates returns the completions of a partially typed word.
func (c *completion) candidates(word string) (all []candidate) {
	name, value, assigned := strings.Cut(word, "=")
	switch {
	case c.flag != nil:
		return completeValue(c.flag.Value, c.flag.PlaceHolder, "", word)
	case strings.HasPrefix(word, "-") && assigned && !c.afterDashes:
		if f := c.findFlag(name); f != nil {
			return completeValue(f.Value, f.PlaceHolder, name+"=", value)
		}
		return nil
	case !strings.HasPrefix(word, "-") || c.afterDashes:
		for _, n := range c.node.Children {
			if !n.Hidden && strings.HasPrefix(n.Name, word) {
				all = append(all, candidate{n.Name, firstSentence(n.Help)})
			}
		}
		if args := c.node.Positional; len(args) > 0 {
			at := min(c.args, len(args)-1)
			if c.args < len(args) || args[at].IsCumulative() {
				all = append(all, completeValue(args[at], strings.ToUpper(args[at].Name), "", word)...)
			}
		}
	}
	if c.afterDashes || len(all) > 0 || len(c.node.Children) > 0 && word == "" {
		return all
	}
	for _, f := range c.flags() {
		again := f.IsCumulative() || !slices.Contains(c.given, f)
		if again && strings.HasPrefix("--"+f.Name, word) {
			all = append(all, candidate{"--" + f.Name, firstSentence(f.Help)})
		}
	}
	return all
}

// completeValue returns the completions of a partially typed value of the flag or argument v. For an enum, it
// returns the matching values with prefix prepended.
//
// Otherwise the result depends on kind, the placeholder that the help shows for the value. "DIR" completes
// directory names. "FILE" and any kind that ends in "PATH" complete file names. Other kinds have no
// completions.
func completeValue(v *kong.Value, kind, prefix, partial string) (all []candidate) {
	if v.Enum != "" {
		before := ""
		if v.IsSlice() { // complete only the last of the comma-separated values
			before = partial[:strings.LastIndex(partial, ",")+1]
		}
		for _, word := range v.EnumSlice() {
			if strings.HasPrefix(before+word, partial) {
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

// firstSentence returns the first sentence of a help text, without its period.
func firstSentence(help string) string {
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

// Run implements "lsnode complete", which the completion scripts call. It prints one candidate per line,
// followed by a tab and its description.
func (c *completeCmd) Run(a *app) error {
	words := c.Words
	if len(words) > 0 && words[0] == "--" {
		words = words[1:]
	}
	var b strings.Builder
	for _, found := range completeWords(wholeModel(), words) {
		fmt.Fprintf(&b, "%s\t%s\n", found.word, found.help)
	}
	_, err := fmt.Fprint(a.out, b.String())
	return err
}
