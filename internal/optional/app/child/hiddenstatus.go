package child

import (
	"path"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"github.com/lsnode/lsnode/internal/sys/lazyregexp"
	"github.com/lsnode/lsnode/internal/sys/proctree"
)

// hiddenStatusAdvice accompanies the status 0 of a command for which hidesStatus is true.
const hiddenStatusAdvice = "but a pipe or & in its command hides a failure; redirect the output instead of piping it, " +
	"or use bash, with set -o pipefail for a pipe and wait -n for several workers"

// maxParsedCommand is the size in bytes of the longest command that is parsed. The parser is recursive, and needs several
// kilobytes of stack for each opening parenthesis.
const maxParsedCommand = 8 << 10

// hidesStatus reports whether a shell command can exit with status 0 although its main program has failed. That applies to
// a pipeline and to a background job, unless the command sets pipefail, or awaits its first background job with "wait -n".
// The same rule applies to the command of a further shell, as in "bash -lc 'worker | tee log'".
//
// Operators that only prepare the main program's start do not count. They are those in a substitution, as in
// "export $(cat .env | xargs)", those in a condition, as in "until redis-cli ping | grep -q PONG", and all before a final exec.
//
// If the command is too long or cannot be parsed, every | and & counts.
func hidesStatus(command string) bool { return shellCommand{text: command}.hidesStatus() }

// shellCommand is the argument of a shell's option -c.
type shellCommand struct {
	text     string
	pipefail bool // the shell's own options set it
}

func (c shellCommand) hidesStatus() bool {
	if !strings.ContainsAny(c.text, "|&") {
		return false
	}
	if len(c.text) > maxParsedCommand {
		return true
	}
	script, err := syntax.NewParser().Parse(strings.NewReader(c.text), "")
	if err != nil {
		return true
	}
	var decisive syntax.Node = script
	if n := len(script.Stmts); n > 0 {
		if call := finalExec(script.Stmts[n-1]); call != nil {
			decisive = call
		}
	}
	found := findings{pipefail: c.pipefail}
	syntax.Walk(decisive, found.visit)
	unawaitedJob := found.backgroundJob && !found.awaitsFirstJob
	hasOperator := found.pipe || unawaitedJob
	return found.hidingShell || (hasOperator && !found.pipefail)
}

// findings collects the parts of a command that decide whether it hides a status.
type findings struct {
	pipe, pipefail                bool
	backgroundJob, awaitsFirstJob bool
	hidingShell                   bool // a further shell, which does not inherit pipefail, hides a status
}

// visit is the callback for [syntax.Walk].
func (f *findings) visit(node syntax.Node) bool {
	switch node := node.(type) {
	case *syntax.CmdSubst, *syntax.ProcSubst:
		return false
	case *syntax.IfClause:
		node.Cond = nil // Walk skips it
	case *syntax.WhileClause:
		node.Cond = nil
	case *syntax.Stmt:
		f.backgroundJob = f.backgroundJob || node.Background
	case *syntax.BinaryCmd:
		f.pipe = f.pipe || node.Op == syntax.Pipe || node.Op == syntax.PipeAll
	case *syntax.CallExpr:
		var args []string
		for _, word := range node.Args {
			args = append(args, unquote(word.Parts, unquotedEscape))
		}
		switch {
		case len(args) == 0:
		case args[0] == "set":
			f.pipefail = f.pipefail || setsPipefail(args)
		case args[0] == "wait":
			f.awaitsFirstJob = f.awaitsFirstJob || slices.Contains(args, "-n")
		case innerCommand(args).hidesStatus():
			f.hidingShell = true
		}
	}
	return true
}

// finalExec returns a statement's last step if that replaces the shell with a program, whose status is then the command's.
func finalExec(stmt *syntax.Stmt) *syntax.CallExpr {
	if stmt.Background {
		return nil
	}
	switch cmd := stmt.Cmd.(type) {
	case *syntax.BinaryCmd:
		if cmd.Op == syntax.AndStmt {
			return finalExec(cmd.Y)
		}
	case *syntax.CallExpr:
		if len(cmd.Args) > 1 && cmd.Args[0].Lit() == "exec" {
			return cmd
		}
	}
	return nil
}

// setsPipefail reports whether the arguments of "set" or of a shell include an option such as "-euo pipefail".
func setsPipefail(args []string) bool {
	i := slices.Index(args, "pipefail")
	return i > 0 && strings.HasPrefix(args[i-1], "-")
}

// commandOption matches the option -c, alone or combined as in "-lc", and its long form for su.
var commandOption = lazyregexp.New(`^(-[a-zA-Z]*c[a-zA-Z]*|--command)$`)

// settingOption matches a shell's option that takes the name of a setting, as in "-o pipefail" or "-O extglob".
var settingOption = lazyregexp.New(`^[-+][a-zA-Z]*[oO][a-zA-Z]*$`)

// innerCommand returns the command that a simple command passes to a further shell, or the zero value. Launchers such as
// env or sudo may precede that shell.
func innerCommand(args []string) shellCommand {
	shell := slices.IndexFunc(args, func(arg string) bool { return proctree.RunsShellCommand(path.Base(arg)) })
	if shell < 0 {
		return shellCommand{}
	}
	args = args[shell:]
	hasOption := false
	for i, arg := range args {
		text, attached := strings.CutPrefix(arg, "--command=")
		switch {
		case attached:
			return shellCommand{text: text}
		case i > 0 && settingOption.MatchString(args[i-1]): // the setting's name
		case strings.HasPrefix(arg, "-"), settingOption.MatchString(arg):
			hasOption = hasOption || commandOption.MatchString(arg)
		case hasOption:
			return shellCommand{text: arg, pipefail: setsPipefail(args[:i])}
		}
	}
	return shellCommand{}
}

// These patterns match a backslash that the shell removes, together with the character that it protects.
var (
	unquotedEscape = lazyregexp.New(`\\(.)`)
	quotedEscape   = lazyregexp.New("\\\\([$`\"\\\\])")
)

// unquote returns the text that a program receives for a word. The result of an expansion is unknown, so it becomes "_".
func unquote(parts []syntax.WordPart, escape *lazyregexp.Regexp) string {
	var text strings.Builder
	for _, part := range parts {
		switch part := part.(type) {
		case *syntax.Lit:
			text.WriteString(escape.ReplaceAllString(part.Value, "$1"))
		case *syntax.SglQuoted:
			text.WriteString(part.Value)
		case *syntax.DblQuoted:
			text.WriteString(unquote(part.Parts, quotedEscape))
		default:
			text.WriteString("_")
		}
	}
	return text.String()
}
