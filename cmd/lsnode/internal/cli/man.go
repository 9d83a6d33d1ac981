package cli

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/alecthomas/kong"
)

type manCmd struct {
	Dir string `arg:"" placeholder:"DIR" help:"Output directory."`
}

// Run implements "lsnode man", which is used for packaging. From the help texts, it generates an overview page
// and one page for each command that is not hidden.
func (c *manCmd) Run(a *app) error {
	pages := map[string]string{"lsnode": overviewPage(wholeModel())}
	for _, n := range wholeModel().Leaves(true) {
		pages["lsnode-"+strings.ReplaceAll(n.Path(), " ", "-")] = commandPage(n)
	}
	if err := os.MkdirAll(c.Dir, 0o755); err != nil {
		return fmt.Errorf("write man pages: %w", err)
	}
	for name, text := range pages {
		text = fmt.Sprintf(".TH %s 1 \"\" \"lsnode %s\" \"lsnode\"\n%s", strings.ToUpper(name), escapeTroff(a.version()), text)
		if err := os.WriteFile(filepath.Join(c.Dir, name+".1"), []byte(text), 0o644); err != nil {
			return fmt.Errorf("write man pages: %w", err)
		}
	}
	return nil
}

// overviewPage returns the body of the man page lsnode(1), which lists the commands that are not hidden.
func overviewPage(model *kong.Application) string {
	var b strings.Builder
	fmt.Fprintf(&b, ".SH NAME\nlsnode \\- %s\n", escapeTroff(firstSentence(model.Help)))
	b.WriteString(".SH SYNOPSIS\n.B lsnode\n.I COMMAND\n[\\fIFLAGS\\fR]\n.SH COMMANDS\n")
	for _, n := range model.Leaves(true) {
		fmt.Fprintf(&b, ".TP\n.BR lsnode\\-%s (1)\n%s\n", escapeTroff(strings.ReplaceAll(n.Path(), " ", "-")), escapeTroff(n.Help))
	}
	b.WriteString(".SH FILES\n.TP\n.I /etc/lsnode/lsnode.yml\nConfiguration file. Its keys are the flag names.\n" +
		".SH SEE ALSO\nhttps://github.com/lsnode/lsnode\n")
	return b.String()
}

// commandPage returns the body of one command's man page.
func commandPage(n *kong.Node) string {
	var b strings.Builder
	fmt.Fprintf(&b, ".SH NAME\nlsnode\\-%s \\- %s\n", escapeTroff(strings.ReplaceAll(n.Path(), " ", "-")), escapeTroff(firstSentence(n.Help)))
	fmt.Fprintf(&b, ".SH SYNOPSIS\n.B lsnode\n%s\n", escapeTroff(n.Summary()))
	fmt.Fprintf(&b, ".SH DESCRIPTION\n%s\n", escapeTroff(n.Help))
	for _, arg := range n.Positional {
		fmt.Fprintf(&b, ".TP\n.I %s\n%s\n", escapeTroff(arg.Summary()), escapeTroff(formatHelp(arg)))
	}
	b.WriteString(".SH OPTIONS\n")
	for _, flags := range n.AllFlags(true) {
		group := ""
		for _, f := range flags {
			if f.Group != nil && f.Group.Title != group {
				group = f.Group.Title
				fmt.Fprintf(&b, ".SS %s\n", escapeTroff(group))
			}
			fmt.Fprintf(&b, ".TP\n.B %s\n%s\n", escapeTroff(flagSyntax(f)), escapeTroff(formatHelp(f.Value)))
		}
	}
	if n.Detail != "" {
		text := strings.TrimPrefix(n.Detail, "Examples:\n\n")
		fmt.Fprintf(&b, ".SH EXAMPLES\n.nf\n%s\n.fi\n", escapeTroff(text))
	}
	b.WriteString(".SH SEE ALSO\n.BR lsnode (1)\n")
	return b.String()
}

// flagSyntax returns the syntax of a flag, such as "-o, --output=FILE".
func flagSyntax(f *kong.Flag) string {
	form := "--" + f.Name
	if f.Short != 0 {
		form = "-" + string(f.Short) + ", " + form
	}
	if f.IsBool() {
		return form
	}
	return form + "=" + cmp.Or(f.FormatPlaceHolder(), strings.ToUpper(f.Name))
}

// escapeTroff escapes text so that troff prints it literally: no line is interpreted as a formatting
// command, and dashes remain ASCII so that flags can be copied.
func escapeTroff(text string) string {
	text = strings.NewReplacer(`\`, `\e`, "-", `\-`).Replace(text)
	lines := strings.Split(text, "\n")
	for i, line := range lines {
		if strings.HasPrefix(line, ".") || strings.HasPrefix(line, "'") {
			lines[i] = `\&` + line
		}
	}
	return strings.Join(lines, "\n")
}
