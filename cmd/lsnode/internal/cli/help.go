package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/alecthomas/kong"
)

// commandGroups groups the commands by task, in the order in which "lsnode --help" lists them.
var commandGroups = []struct {
	title    string
	commands []string
}{
	{"Get started", []string{"demo", "run", "join", "setup"}},
	{"Monitor", []string{"status", "health", "events", "history", "verify"}},
	{"Work with data", []string{"sql", "sync", "wait", "changes", "backfill", "register", "unregister"}},
	{"Deploy an application", []string{"restart-app", "once", "on-primary", "extension"}},
	{"Back up and restore", []string{"restore", "undo", "rollback", "snapshot", "archive"}},
	{"Manage the cluster", []string{"switchover", "drill", "pause", "resume", "leave", "remove", "token", "config"}},
	{"Repair", []string{"reseed", "accept", "quarantine", "recover", "release"}},
	{"Other", []string{"completion", "version"}},
}

// synonyms maps the words that similar tools use to the lsnode command for the same task.
var synonyms = map[string]string{
	"promote": "switchover", "demote": "switchover", "failover": "switchover", "stepdown": "switchover",
	"start": "run", "serve": "run", "server": "run", "init": "run", "replicate": "run", "mount": "run",
	"backup": "snapshot", "snapshots": "archive list", "backups": "archive list",
	"shell": "sql", "query": "sql", "exec": "sql",
	"list": "status", "nodes": "status", "members": "status", "info": "status", "databases": "status", "logs": "events",
	"deploy": "restart-app", "restart": "restart-app", "migrate": "once", "reinit": "reseed", "install": "setup",
}

// printHelp is the [kong.HelpPrinter]. Without a command, it prints an overview of the commands in
// commandGroups. For "run", "join" and "setup", -h prints shortHelp. Otherwise it calls printCommandHelp.
func printHelp(options kong.HelpOptions, ctx *kong.Context) error {
	if command := ctx.Selected(); command != nil {
		if text, ok := shortHelp[command.Path()]; ok && slices.Contains(ctx.Args, "-h") && !slices.Contains(ctx.Args, "--help") {
			_, err := fmt.Fprint(ctx.Stdout, text)
			return err
		}
		return printCommandHelp(options, ctx)
	}
	var b strings.Builder
	fmt.Fprintf(&b, "Usage: lsnode <command> [flags]\n\n%s\n", ctx.Model.Help)
	for _, group := range commandGroups {
		fmt.Fprintf(&b, "\n%s:\n", group.title)
		for _, name := range group.commands {
			if i := slices.IndexFunc(ctx.Model.Children, func(n *kong.Node) bool { return n.Name == name }); i >= 0 {
				fmt.Fprintf(&b, "  %-12s %s\n", name, firstSentence(ctx.Model.Children[i].Help))
			}
		}
	}
	b.WriteString("\nFlags for all commands: --config FILE, --log-level LEVEL, --help\n" +
		"Run \"lsnode help <command>\" for a command's flags and examples.\n" +
		"The manual is in /usr/share/doc/lsnode/docs, or in docs/ of the source code.\n")
	_, err := fmt.Fprint(ctx.Stdout, b.String())
	return err
}

// nodeFlagOrder is the order in which the help lists the flags of "run", "join" and "setup". The first entries name
// the essential flags, which belong to no group. The entries that end in a colon are titles of flag groups.
var nodeFlagOrder = []string{
	"user", "env", "port", "writable", "check", "await", "export", "output", "inherit",
	"name", "data-dir", "db", "peers", "token-file", "archive", "listen", "http",
	"Databases:", "Cluster membership and failover:", "Backup:", "Running the application:", "Application proxy:", "Hooks:",
	"SQL over HTTP:", "Change data capture:", "HTTP security:", "External NATS server:",
}

// runsNode reports whether command is "run", "join" or "setup".
func runsNode(command *kong.Node) bool {
	return slices.Contains([]string{"run", "join", "setup"}, command.Path())
}

// sortNodeFlags sorts the flags of "run", "join" and "setup" by nodeFlagOrder, for the help and the man pages.
// Flags and groups that are not listed there come last.
func sortNodeFlags(model *kong.Application) {
	rank := func(f *kong.Flag) int {
		key := f.Name
		if f.Group != nil {
			key = f.Group.Title
		}
		if i := slices.Index(nodeFlagOrder, key); i >= 0 {
			return i
		}
		return len(nodeFlagOrder)
	}
	for _, command := range model.Children {
		if runsNode(command) {
			slices.SortStableFunc(command.Flags, func(a, b *kong.Flag) int { return rank(a) - rank(b) })
		}
	}
}

// printCommandHelp prints the examples and the command's own flags first, followed by the flag groups and the global
// flags. kong has no option for this order of flags, so the function rearranges kong's model of the command line.
// That is safe because the model is not used after the help is printed.
func printCommandHelp(options kong.HelpOptions, ctx *kong.Context) error {
	command, global := ctx.Selected(), &kong.Group{Key: "global", Title: "Global flags:"}
	for _, f := range ctx.Model.Flags {
		f.Group = global
	}
	command.Flags, ctx.Model.Flags = append(command.Flags, ctx.Model.Flags...), nil
	return kong.DefaultHelpPrinter(options, ctx)
}

// rewriteHelp turns "help [COMMAND…]" into "[COMMAND…] --help", and returns other arguments unchanged.
func rewriteHelp(args []string) []string {
	if len(args) == 0 || args[0] != "help" {
		return args
	}
	return append(slices.Clone(args[1:]), "--help")
}
