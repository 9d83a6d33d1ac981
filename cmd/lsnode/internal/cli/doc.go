// Package cli implements the commands of the lsnode binary. The main ones are:
//
//	lsnode run, join                   run a node in the foreground
//	lsnode status, wait                query a node
//	lsnode switchover, leave, remove   change the cluster
//	lsnode release                     turn a replica into an ordinary database
//	lsnode rollback, snapshot          roll a database back; archive a snapshot now
//	lsnode restore, archive            restore from an archive; inspect an archive
//	lsnode demo                        run three nodes on this machine, then exit
//	lsnode completion                  print a shell completion script
//
// A setting is read from the first of these sources that has it: its flag, the environment (--data-dir is
// LSNODE_DATA_DIR), the file named by --config (key data-dir), and its default. A list is a repeated flag, a
// comma-separated environment variable, or a YAML sequence.
//
// Results go to standard output, as text or, with --json, as JSON in a stable format. Messages and the log go
// to standard error. The exit status is 0 for success, 1 for failure and 2 for wrong usage. If a child command
// (--exec, "once" or "on-primary") causes the failure, lsnode exits with that command's status. If the command
// of "once" or "on-primary" dies from SIGINT, so does lsnode.
//
// SIGINT and SIGTERM stop a node gracefully, and a second signal stops it immediately. SIGHUP makes a node reload its
// configuration, and stops most other commands gracefully.
//
// Most commands have a file of their own. The package mainly translates command lines into calls and formats
// the results; most of the work is done in packages node and archive and their subpackages.
package cli
