package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"

	"github.com/alecthomas/kong"
)

// cli defines the command line for the parser library kong. Its field names and tags declare the commands
// and global flags.
type cli struct {
	Help        helpFlag    `short:"h" help:"Show what a command does and takes, and end."`
	ShowVersion versionFlag `name:"version" hidden:"" help:"Show the version, and end."`
	Config      string      `help:"Read settings from this YAML file; its keys are the flags' names, $${NAME} in a value is a variable of the environment. A running node reads it again on SIGHUP." placeholder:"FILE"`
	LogLevel    enumValue   `help:"Log from this level on: ${enum}." enum:"debug,info,warn,error" default:"info"`

	Run        runCmd        `cmd:"" help:"Run a node. With an empty data dir it starts a new cluster of one; with a used one it resumes."`
	Join       joinCmd       `cmd:"" help:"Join a cluster through any of its nodes, and run."`
	Status     statusCmd     `cmd:"" help:"Show what a node knows: roles, positions, lag."`
	Health     healthCmd     `cmd:"" help:"Exit with status 0 if a node serves all its databases, as primary or follower: for health checks of containers. Databases that no application has made yet don't count."`
	Events     eventsCmd     `cmd:"" help:"Follow what happens on a node: roles, commits, members, archive, repairs."`
	Changes    changesCmd    `cmd:"" help:"Follow which rows change in a database, by every process that writes it, as far as no failover can take it back."`
	Backfill   backfillCmd   `cmd:"" help:"On the primary: send all rows of a table to a webhook or NATS sink again."`
	Sync       syncCmd       `cmd:"" help:"On the primary: wait until a majority has everything on disk that was committed, and show the bookmark."`
	Wait       waitCmd       `cmd:"" help:"Wait until a node shows the commit of a bookmark."`
	SQL        sqlCmd        `cmd:"" name:"sql" help:"Run SQL on a database, through any node: reads run on its copy, writes on the primary, and are answered when a majority has them."`
	Once       onceCmd       `cmd:"" help:"Run a command once in the cluster, on the primary's host, however many hosts call it: a release's migrations. The other hosts wait until they have its result."`
	Switchover switchoverCmd `cmd:"" help:"Hand the primary's role to another node. No commit is lost."`
	History    historyCmd    `cmd:"" help:"Show how the primary has changed: when, why, step by step, how long nobody could write."`
	Drill      drillCmd      `cmd:"" help:"Fail over for real, on purpose: a switchover, or the death of the primary's lsnode, and how it went."`
	Rollback   rollbackCmd   `cmd:"" help:"On the primary: put a database back to an earlier point, as a new transaction on top. The archive keeps what is undone."`
	Snapshot   snapshotCmd   `cmd:"" help:"On the primary: archive a database whole now, and show the boundary."`
	Leave      leaveCmd      `cmd:"" help:"Take a node out of its cluster, and stop it."`
	Remove     removeCmd     `cmd:"" help:"Take another node, which is dead, out of the cluster."`
	Pause      pauseCmd      `cmd:"" help:"Let no node take over by itself until resume: for maintenance."`
	Resume     resumeCmd     `cmd:"" help:"Let another node take over by itself again, if the primary dies."`
	Register   registerCmd   `cmd:"" help:"Replicate one more database of the primary's host."`
	Unregister unregisterCmd `cmd:"" help:"Stop replicating a database. All copies stay, read-only."`
	Reseed     reseedCmd     `cmd:"" help:"Let a follower compare every page of its copies with the primary's, and take what differs."`
	Release    releaseCmd    `cmd:"" help:"Make a follower's copy an ordinary database again. No node may be running on it."`
	Verify     verifyCmd     `cmd:"" help:"On the primary: compare what all nodes have of a database, at one position."`
	Quarantine quarantineCmd `cmd:"" help:"Commits that this host's node had when another took over without them: list, show, export, drop."`
	Recover    recoverCmd    `cmd:"" help:"Let this host's node go on alone, if most voters are lost for good. Stop it first."`
	Restore    restoreCmd    `cmd:"" help:"Make a database file of what is in an archive, or in a Litestream replica."`
	Archive    archiveCmd    `cmd:"" help:"What is in an archive, and whether it can be restored: list, check, test; a key to encrypt it: keygen."`
	Token      tokenCmd      `cmd:"" help:"The cluster's secret: new, rotate."`
	ConfigFile configCmd     `cmd:"" name:"config" help:"The configuration file: check."`
	Setup      setupCmd      `cmd:"" help:"Make this host one that runs a node under systemd, with these settings; those that are not named stay. Given again it does what is missing. hosts.sh calls it on each host."`
	Extension  extensionCmd  `cmd:"" help:"Write lsnode.so, which an application loads into SQLite: then a COMMIT is safe when it returns."`
	Demo       demoCmd       `cmd:"" help:"Run three nodes on this machine, or with --two two and an archive: replicate, kill the primary, fail over, compare. Ends by itself."`
	Completion completionCmd `cmd:"" help:"Print a script that lets a shell complete commands, flags and values."`
	Complete   completeCmd   `cmd:"" hidden:"" help:"What may come next on a command line." passthrough:""`
	Man        manCmd        `cmd:"" hidden:"" help:"Write the man pages, for packages."`
	Guard      guardCmd      `cmd:"" hidden:"" help:"The process beside a running node that closes its databases to writers if the node can't."`
	SQLWorker  sqlWorkerCmd  `cmd:"" hidden:"" name:"sql-worker" help:"The process of a running node that runs SQL for clients."`
	DemoApp    demoAppCmd    `cmd:"" hidden:"" help:"The application and the readers of the demo." passthrough:""`
	Version    versionCmd    `cmd:"" help:"Show the version."`
}

// app holds the process state that commands use: context, standard streams and settings.
type app struct {
	// Canceled by the first SIGINT or SIGTERM, and for most commands by SIGHUP.
	ctx      context.Context
	in       io.Reader // standard input; nil if there is none
	out, err io.Writer // out receives results, err receives messages and the log
	// Supplies flag values from the environment and the configuration file.
	settings *settings
	runNode  func(context.Context, nodeConfig) error // runs a node until the context is canceled
	program  Program                                 // The version and the demo implementation, from package main.
	args     []string                                // the command line, without the program name
	level    string                                  // name of the log level; set when the command line is parsed
	logLevel slog.LevelVar                           // Minimum log level, shared by all loggers.
}

// usageError wraps an error caused by wrong usage. It results in exit status 2.
type usageError struct{ err error }

func (e usageError) Error() string { return e.err.Error() }
func (e usageError) Unwrap() error { return e.err }

func usagef(format string, args ...any) error { return usageError{fmt.Errorf(format, args...)} }

// main runs the command in args, prints any error, and returns the exit status.
func (a *app) main(args []string) int {
	a.args = args
	defer a.restoreStderr()
	command, err := a.execute(args)
	if err == nil || errors.Is(err, errShown) {
		return 0
	}
	a.messagef("lsnode: %v\n", err)
	if status, ended := childStatus(err); ended {
		return status
	}
	if _, usage := errors.AsType[usageError](err); usage || misconfigured(err) {
		a.messagef("%q says what there is to give.\n", strings.TrimSpace("lsnode "+command)+" --help")
		return 2
	}
	return 1
}

// execute parses args and runs the command. Even on error, it returns as much of the command's name as was
// recognized.
func (a *app) execute(args []string) (command string, err error) {
	command, parsed, err := a.parse(args)
	if err != nil {
		return command, err
	}
	defer a.cancelOnHangup(command)()
	return command, parsed.Run()
}

// parsed is a parsed command line, including the settings from the environment and the configuration file.
type parsed struct {
	*kong.Context
	cli *cli
}

// parser returns a parser that stores the command line in c.
func (a *app) parser(c *cli) (*kong.Kong, error) {
	parser, err := kong.New(c,
		kong.Name("lsnode"),
		kong.Description("Replicates ordinary SQLite files between hosts: one primary, live copies, automatic failover."),
		kong.NoDefaultHelp(),
		kong.ConfigureHelp(kong.HelpOptions{Compact: true}),
		kong.ValueFormatter(formatHelp),
		kong.Writers(a.out, a.err),
		kong.Resolvers(a.settings),
		kong.Bind(a),
	)
	if err != nil {
		return nil, fmt.Errorf("build command line: %w", err)
	}
	addExamples(parser.Model)
	return parser, nil
}

// parse reads the command line, the environment and the configuration file. Even on error, it returns as
// much of the command's name as was recognized.
func (a *app) parse(args []string) (command string, _ *parsed, err error) {
	if err := checkUTF8(args, a.settings.environ); err != nil {
		return "", nil, usageError{err}
	}
	var c cli
	parser, err := a.parser(&c)
	if err != nil {
		return "", nil, err
	}
	if err := a.settings.load(args, parser.Model); err != nil {
		return "", nil, usageError{err}
	}
	read, err := parser.Parse(args)
	if err != nil {
		var p *kong.ParseError
		if errors.As(err, &p) && p.Context != nil {
			command = commandOf(p.Context)
		}
		return command, nil, usageError{suggest(a.settings.addFileLine(err, args), parser.Model, p)}
	}
	a.setLevel(string(c.LogLevel))
	return commandOf(read), &parsed{Context: read, cli: &c}, nil
}

// commandOf returns the command and subcommand names recognized so far, separated by spaces.
func commandOf(ctx *kong.Context) string {
	var names []string
	for _, p := range ctx.Path {
		if p.Command != nil {
			names = append(names, p.Command.Name)
		}
	}
	return strings.Join(names, " ")
}

// formatHelp returns the help text of a flag or argument. For a configurable flag it appends the name of
// the environment variable, and the default if the flag has a placeholder.
func formatHelp(v *kong.Value) string {
	if v.Flag == nil || !configurable(v.Flag) {
		return v.Help
	}
	help := v.Help
	// If a flag has a placeholder, kong's help does not show its default, so add it.
	if v.HasDefault && v.Flag.PlaceHolder != "" {
		help += " Default: " + v.Default + "."
	}
	return help + " ($" + envName(v.Flag.Name) + ")"
}

// errShown stops parsing after the help or the version was printed. It results in exit status 0.
var errShown = errors.New("shown")

type helpFlag bool

// BeforeReset is a kong hook that prints the help before other flags and arguments are validated.
func (helpFlag) BeforeReset(ctx *kong.Context) error {
	if err := ctx.PrintUsage(false); err != nil {
		return err
	}
	return errShown
}
