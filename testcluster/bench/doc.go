// Command bench measures lsnode with real processes on this machine, beside bare
// SQLite, Litestream and rqlite doing the same work, and prints each figure with
// its aim.
//
//	go run ./testcluster/bench [-quick | -long] [-parts lag,rate,…] [-rounds 5] [-rqlited PATH] [-json FILE]
//
//	part ── rounds ──▶ contender, contender, … ──▶ samples ──▶ figure: values, aims, met or missed
//	                                                             └─▶ table, and JSON with the machine
//
// Rounds are interleaved: each measures every configuration once, beginning with
// another one, so that what else the machine does falls on all of them. A ratio
// is the median of the ratios of each round; percentiles are of the samples of
// all rounds together.
//
// The parts, of which -parts chooses some:
//
//	lag         from COMMIT's return to visible in another process's reader on a follower
//	rate        commits a second at full speed ÷ bare SQLite's; Litestream's too
//	latency     commits at 1,000/s, and the worst of three saturating writers ÷ bare SQLite's
//	bulk        a load of many rows until both followers show it, beside bare SQLite's load
//	sync        commits durable on a majority, with 1 and 16 clients ÷ rqlite's writes
//	reads       reads a second on a follower ÷ of a plain database under as many commits
//	vanish      from the primary's host being cut off to the first commit elsewhere (needs root)
//	kill        the same from SIGKILL of the primary's lsnode, whose guard lives
//	switchover  between two successful writes
//	two         two hosts and a store that votes: failover, syncs, requests to it
//	seed        a new node ÷ copying the file over one TLS connection
//	repair      1% of the pages ÷ reading both files once
//	restore     from a real S3 server ÷ litestream restore
//	requests    to a real S3 server and bytes sent there, idle and at 100 commits/s ÷ litestream replicate
//	start       to primary with a large database, less with a small one
//	idle        CPU, memory and descriptors of many idle databases; Litestream's too
//	databases, followers, sizes: lag and CPU as their number grows
//	many        until 100 and 1,000 databases can be written on another node
//
// What can't be measured (no root for network namespaces, an lsnode without a
// command) is listed as skipped, with the reason. -quick runs everything small,
// to see that it works: its figures mean nothing. -long adds 5,000 databases and
// 4 GB.
//
// The requests of an idle database are counted before it is loaded: what is merged
// because of commits, half a minute, five minutes and an hour after them, is part of
// what these cost, and comes once.
//
// The comparison with rqlite needs an rqlited binary, and is skipped without
// -rqlited. Litestream and the S3 server are built from the modules below
// tools. Timings are measured here and never asserted in tests.
package main
