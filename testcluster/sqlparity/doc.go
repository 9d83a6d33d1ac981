// Package sqlparity is a differential test of lsnode's SQL entry points. It generates scripts from a seed,
// runs them in the sqlite3 shell and through each entry point on a follower, and compares the rows, the
// errors and the final databases.
//
// It also interleaves several Hrana streams and compares each with a private SQLite connection, also on a follower
// that lags and across a failover.
//
// By default it runs one fixed seed. LSNODE_LONG=1 adds random seeds, and -seed N repeats one.
//
// The shell usually has another SQLite version than lsnode. The scripts therefore avoid behavior that
// differs between versions, such as converting reals to and from decimal text.
package sqlparity
