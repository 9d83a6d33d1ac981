// Package app provides the workloads that lsnode is tested with. Most are ordinary applications that use a
// SQLite file and are unaware of lsnode. Each runs in its own process, because file locks, mapped memory and
// SQLite's caches behave differently within a single process.
//
//	test, demo, bench ── Launcher.Start ──▶ the same binary, calling Main
//	      ▲                                    │
//	      └───── one JSON [Report] per line ◀──┘ stdout
//
// An application runs in the same binary as its launcher, such as a test binary (whose TestMain checks
// [EnvName]), `lsnode demo-app`, or the benchmark. The first five applications below add a row to the table
// "register" in each transaction, except for VACUUM. They can also record these commits in a file, an
// [oracle.Log], for later verification.
//
//	bank        transfers money between accounts, keeping the total constant
//	register    appends rows of various sizes
//	exec        appends rows through lsnode_exec, which also works on a replica
//	mixed       mixes transfers with updates, deletes, schema changes, VACUUM and large blobs
//	proof       changes tables with every kind of key and stores their checksums in another table
//	reader      checks the total and that reads are monotonic, using Go, the sqlite3 shell or Python
//	hold        holds a read transaction open and checks that its snapshot never changes
//	prober      continuously attempts writes and records when the database was writable
//	checkpoint  runs and times application checkpoints
//	digest      prints checksums of a database's raw pages and of its content
//	stamp       inserts rows at a fixed rate and records the commit times
//	watch       records when the rows from stamp become visible
//	insert      commits one row at a time and records each latency
//	load        inserts rows in large batches
//	workload    commits typical transactions, whose replication the benchmark measures in bytes
//	lookup      reads single rows at full speed
//	requests    measures writes that are durable on a quorum
//	web         serves HTTP requests that add and count notes
//	site        starts slowly, and serves reads, writes and event streams over HTTP
//	tenants     serves HTTP requests that create and write one database per tenant
//	spread      commits round-robin to the databases in a directory
//	claim       commits once to each database in a directory as soon as it is writable
//	mark, carry, land, spot  measure the lowest possible lag, without lsnode
//
// Every application runs until SIGTERM or until its work is done, and then prints a final report. The exit
// status is 0 on success, 1 after an error or a failed check, and 2 for invalid arguments.
package app
