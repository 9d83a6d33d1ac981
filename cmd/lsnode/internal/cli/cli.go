package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"reflect"
	"slices"
	"strings"

	"github.com/alecthomas/kong"

	"github.com/lsnode/lsnode/archive/store/storeurl"
)

// cli defines the command line for the parser library kong. Its field names and tags declare the commands
// and global flags.
type cli struct {
	Help        helpFlag    `short:"h" help:"Show help."`
	ShowVersion versionFlag `name:"version" hidden:"" help:"Show the version."`
	Config      string      `help:"Read settings from this YAML file. Its keys are the flag names, and $${NAME} expands to an environment variable. A running node reloads it on SIGHUP." placeholder:"FILE"`
	LogLevel    enumValue   `help:"Minimum log level: ${enum}." enum:"debug,info,warn,error" default:"info"`

	Run        runCmd        `cmd:"" help:"Run a node. With an empty data directory it starts a new single-node cluster; otherwise it resumes."`
	Join       joinCmd       `cmd:"" help:"Run a node that joins an existing cluster."`
	Status     statusCmd     `cmd:"" help:"Show roles, positions and replication lag."`
	Health     healthCmd     `cmd:"" help:"Check that a node serves its databases. Exits with status 0 if it does, as primary or follower. Databases that no application has created yet are ignored. Use it for container health checks."`
	Events     eventsCmd     `cmd:"" help:"Stream a node's events. They cover roles, commits, members, the archive and repairs."`
	Changes    changesCmd    `cmd:"" help:"Stream committed row changes. They include every process's writes, once no failover can lose them."`
	Backfill   backfillCmd   `cmd:"" help:"Send all rows of a table to a webhook or NATS sink again."`
	Sync       syncCmd       `cmd:"" help:"Wait until this host's commits are durable on a majority. Run it on the primary. It prints a bookmark."`
	Wait       waitCmd       `cmd:"" help:"Wait until a node has applied a bookmark's commit."`
	SQL        sqlCmd        `cmd:"" name:"sql" help:"Run SQL through any node. Reads run on its replica. Writes run on the primary and return once they are durable on a majority."`
	Once       onceCmd       `cmd:"" help:"Run a command, such as a migration, once per cluster. It runs on the primary's host, and the other hosts that call it wait until they have its commits."`
	OnPrimary  onPrimaryCmd  `cmd:"" name:"on-primary" help:"Run a command, cron job or worker only on the primary. A switchover first waits for it, for up to the node's --exec-stop-timeout. On another host it fails, unless you pass --skip or --worker."`
	RestartApp restartAppCmd `cmd:"" name:"restart-app" help:"Restart the application on all hosts to deploy a release. It restarts the --exec command on one host at a time, without a failover."`
	Switchover switchoverCmd `cmd:"" help:"Make another node the primary. No commit is lost."`
	History    historyCmd    `cmd:"" help:"Show past failovers and switchovers. Each has its cause, its steps and the length of the write outage."`
	Drill      drillCmd      `cmd:"" help:"Test a real failover and report how it went. It performs a switchover, or kills lsnode on the primary."`
	Undo       undoCmd       `cmd:"" help:"Print SQL that reverses a mistake and keeps all later writes. It only reads the archive, and changes nothing."`
	Rollback   rollbackCmd   `cmd:"" help:"Roll a live database back to an earlier point in time. The rollback is a new transaction, and the archive keeps the commits that it undoes. If lsnode runs the application, the command asks whether to restart it."`
	Snapshot   snapshotCmd   `cmd:"" help:"Write a full snapshot of a database to the archive now. It prints the snapshot's transaction ID."`
	Leave      leaveCmd      `cmd:"" help:"Remove this node from its cluster and stop it."`
	Remove     removeCmd     `cmd:"" help:"Remove dead nodes from the cluster."`
	Pause      pauseCmd      `cmd:"" help:"Disable automatic failover, for maintenance."`
	Resume     resumeCmd     `cmd:"" help:"Enable automatic failover again."`
	Register   registerCmd   `cmd:"" help:"Start replicating another database. Run it on the primary's host, where the file is."`
	Unregister unregisterCmd `cmd:"" help:"Stop replicating a database. Its files stay on all hosts, read-only, unless you pass --delete."`
	Reseed     reseedCmd     `cmd:"" help:"Compare a follower's pages with the primary's and repair them."`
	Accept     acceptCmd     `cmd:"" help:"Clear a problem that you have reviewed. That can be a replaced file, a restored disk image, a malformed database, a failed hook or failed write requests. The command applies to this node, and changes no data."`
	Release    releaseCmd    `cmd:"" help:"Turn a replica into an ordinary writable database. No node may be using the file."`
	Verify     verifyCmd     `cmd:"" help:"Check that all nodes have identical databases."`
	Quarantine quarantineCmd `cmd:"" help:"Inspect the commits that this host lost in a failover."`
	Recover    recoverCmd    `cmd:"" help:"Continue with this node alone after losing the majority. Use it only if most voters are permanently lost, and stop the node first."`
	Restore    restoreCmd    `cmd:"" help:"Restore a database file from an archive or Litestream replica."`
	Archive    archiveCmd    `cmd:"" help:"List, check and test backups; create an encryption key."`
	Token      tokenCmd      `cmd:"" help:"Create and rotate tokens."`
	ConfigFile configCmd     `cmd:"" name:"config" help:"Check a configuration file."`
	Setup      setupCmd      `cmd:"" help:"Configure and start this host's node as a systemd service. Settings that are not passed stay unchanged, and it is safe to repeat. hosts.sh runs it on each host."`
	Extension  extensionCmd  `cmd:"" help:"Write lsnode.so, the SQLite extension for synchronous commits. In an application that loads it, COMMIT returns once the commit is durable on a majority."`
	Demo       demoCmd       `cmd:"" help:"Watch replication, failover and restore on this machine. It runs three nodes, or with --two two nodes and an archive, and exits when it is done."`
	Completion completionCmd `cmd:"" help:"Print a shell completion script."`
	Complete   completeCmd   `cmd:"" hidden:"" help:"Print the completions for a command line." passthrough:""`
	Man        manCmd        `cmd:"" hidden:"" help:"Write the man pages, for packages."`
	Guard      guardCmd      `cmd:"" hidden:"" help:"Run the guard, which fences a node's databases if the node cannot."`
	SQLWorker  sqlWorkerCmd  `cmd:"" hidden:"" name:"sql-worker" help:"Run the process that executes clients' SQL for a node."`
	DemoApp    demoAppCmd    `cmd:"" hidden:"" name:"demo-app" help:"Run the demo's writer or reader." passthrough:""`
	Version    versionCmd    `cmd:"" help:"Show the version."`
}

// app holds the process state that commands use: context, standard streams and settings.
type app struct {
	// ctx is canceled by the first SIGINT or SIGTERM. For most commands, SIGHUP also cancels it.
	ctx      context.Context
	in       io.Reader // standard input; nil if there is none
	out, err io.Writer // out receives results, err receives messages and the log
	// settings supplies flag values from the environment and the configuration file.
	settings  *settings
	installed installation                            // paths of the node installed on this host, which commands use by default
	runNode   func(context.Context, nodeConfig) error // runs a node until the context is canceled
	program   Program                                 // the version and the demo implementation, from package main
	args      []string                                // the command line, without the program name
	command   string                                  // name of the command; set when the command line is parsed
	// level is the name of the log level. Parsing the command line sets it, and so does a configuration reload.
	level    string
	logLevel slog.LevelVar // minimum level of the loggers that app.logger returns
	// answers scans standard input for prompts. All prompts share one scanner, because it may read ahead.
	answers *bufio.Scanner
	// interrupted is set if the user's command under "once" or "on-primary" has died from SIGINT.
	interrupted bool
	// restartWarnings holds the warnings that restartApp has printed, so that setup does not repeat them.
	restartWarnings string
}

// usageError wraps an error caused by wrong usage. It results in exit status 2.
type usageError struct{ err error }

func (e usageError) Error() string { return e.err.Error() }
func (e usageError) Unwrap() error { return e.err }

func usagef(format string, args ...any) error { return usageError{fmt.Errorf(format, args...)} }

// exitStatus is the error of a command that only passes on another program's exit status. It is not printed.
type exitStatus int

func (s exitStatus) Error() string { return fmt.Sprintf("exit status %d", int(s)) }

// main runs the command in args, prints any error, and returns the exit status.
func (a *app) main(args []string) int {
	if len(args) == 0 {
		a.messagef("%s", introduction)
		return 2
	}
	args = rewriteHelp(args)
	a.args = args
	defer a.restoreStderr()
	command, err := a.execute(args)
	if err == nil || errors.Is(err, errShown) {
		return 0
	}
	if status, ok := errors.AsType[exitStatus](err); ok {
		return int(status)
	}
	a.messagef("lsnode: %s\n", errorText(err))
	if status, ended := childStatus(err); ended {
		return status
	}
	if _, usage := errors.AsType[usageError](err); usage || misconfigured(err) {
		a.messagef("Run %q for usage.\n", strings.TrimSpace("lsnode "+command)+" --help")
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

// parser returns a parser that stores the command line in c. Without further options, it knows all commands.
func (a *app) parser(c *cli, options ...kong.Option) (*kong.Kong, error) {
	parser, err := kong.New(c, append(slices.Concat(options, unitMappers()),
		kong.KindMapper(reflect.String, kong.MapperFunc(decodeString)),
		kong.Name("lsnode"),
		kong.Description("SQLite replication with automatic failover, read replicas and continuous backup."),
		kong.NoDefaultHelp(),
		kong.Help(printHelp),
		kong.ConfigureHelp(kong.HelpOptions{Compact: true}),
		kong.ValueFormatter(formatHelp),
		kong.Writers(a.out, a.err),
		kong.Resolvers(a.settings),
		kong.Vars{
			"archive_urls":  storeurl.ListKinds(func(k storeurl.Kind) string { return k.URL + k.Options }),
			"database_urls": databaseURLs("DATABASE"),
		},
		kong.Bind(a),
	)...)
	if err != nil {
		return nil, fmt.Errorf("build command line: %w", err)
	}
	addExamples(parser.Model)
	sortNodeFlags(parser.Model)
	return parser, nil
}

// parse reads the command line, the environment and the configuration file. If the command line is invalid,
// it still returns as much of the command's name as was recognized.
func (a *app) parse(args []string) (command string, _ *parsed, err error) {
	if err := checkUTF8(args, a.settings.environ); err != nil {
		return "", nil, usageError{err}
	}
	var c cli
	parser, err := a.parser(&c, onlyCommandOf(args))
	if err != nil {
		return "", nil, err
	}
	if command, err := checkSingleDash(parser.Model, args); err != nil {
		return command, nil, err
	}
	if err := a.settings.load(args); err != nil {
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
	a.command = commandOf(read)
	return a.command, &parsed{Context: read, cli: &c}, nil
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

// formatHelp returns the help text of a flag or argument. For a flag that can be set through an environment
// variable, it appends the variable's name. It also appends that flag's default value if kong would not show
// it.
func formatHelp(v *kong.Value) string {
	if v.Flag == nil || !configurable(v.Flag.Name) {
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
