package child

import (
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

// hiddenStatusAdvice accompanies the status 0 of a command for which hidesStatus is true.
const hiddenStatusAdvice = "but a pipe or & in its command hides a failure; redirect the output instead of piping it, " +
	"or use bash, with set -o pipefail for a pipe and wait -n for several workers"

// hidesStatus reports whether a shell command can exit with status 0 although its main program has failed. That applies to
// a pipeline and to a background job, unless the command sets pipefail.
//
// Operators that only prepare the main program's start do not count. They are those in a substitution, as in
// "export $(cat .env | xargs)", those in a condition, as in "until redis-cli ping | grep -q PONG", and all before a final exec.
func hidesStatus(command string) bool {
	script, err := syntax.NewParser().Parse(strings.NewReader(command), "")
	if err != nil {
		return true
	}
	if n := len(script.Stmts); n > 0 && endsWithExec(script.Stmts[n-1]) {
		return false
	}
	var hasOperator, hasPipefail bool
	syntax.Walk(script, func(node syntax.Node) bool {
		switch node := node.(type) {
		case *syntax.CmdSubst, *syntax.ProcSubst:
			return false
		case *syntax.IfClause:
			node.Cond = nil // Walk skips it
		case *syntax.WhileClause:
			node.Cond = nil
		case *syntax.Stmt:
			hasOperator = hasOperator || node.Background
		case *syntax.BinaryCmd:
			hasOperator = hasOperator || node.Op == syntax.Pipe || node.Op == syntax.PipeAll
		case *syntax.CallExpr:
			hasPipefail = hasPipefail || setsPipefail(node.Args)
		}
		return true
	})
	return hasOperator && !hasPipefail
}

// endsWithExec reports whether a statement's last step replaces the shell with a program, whose status is then the command's.
func endsWithExec(stmt *syntax.Stmt) bool {
	if stmt.Background {
		return false
	}
	switch cmd := stmt.Cmd.(type) {
	case *syntax.BinaryCmd:
		return cmd.Op == syntax.AndStmt && endsWithExec(cmd.Y)
	case *syntax.CallExpr:
		return len(cmd.Args) > 1 && cmd.Args[0].Lit() == "exec"
	}
	return false
}

// setsPipefail reports whether a simple command is one such as "set -euo pipefail".
func setsPipefail(args []*syntax.Word) bool {
	i := slices.IndexFunc(args, func(word *syntax.Word) bool { return word.Lit() == "pipefail" })
	return i > 1 && args[0].Lit() == "set" && strings.HasPrefix(args[i-1].Lit(), "-")
}
