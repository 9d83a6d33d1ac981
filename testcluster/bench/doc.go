// Command bench benchmarks lsnode with real processes on the local machine. It compares lsnode with bare
// SQLite, Litestream, rqlite and PostgreSQL doing the same work, and prints each result (a "figure") with its
// targets ("aims").
//
//	go run ./testcluster/bench [-quick | -long] [-parts lag,rate,…] [-rounds 5] [-against PATH] [-rqlited PATH] [-json FILE]
//
//	part ── rounds ──▶ contender, contender, … ──▶ samples ──▶ figure: values, aims, met or missed
//	                                                             └─▶ table, and JSON with machine details
//
// A benchmark (a "part") compares its configurations ("contenders") in interleaved rounds. Each round measures
// every configuration once and starts with a different one, so that background load affects them all equally. A
// ratio between two configurations is the median of the per-round ratios. The table also shows the spread of the
// rounds: the lowest, the quartiles and the highest.
//
// The -parts flag selects from these benchmarks:
//
//	lag         time from COMMIT returning until a reader on a follower sees the row
//	rate        commits per second at full speed, for -time and for a minute, against bare SQLite and Litestream
//	latency     commit latency at 1,000/s and with three saturating writers, against bare SQLite
//	bulk        time until a bulk load is visible on both followers, against bare SQLite
//	changes     write overhead of the change log, and latency of change events
//	proxy       requests per second through a follower's proxy, against Caddy
//	proxy-sync  latency of a POST and a page with and without the proxy's confirmation
//	proxy-post  confirmed POSTs per second with 1 and 16 clients on one and three hosts, against unconfirmed ones
//	proxy-latency latency of Puma, gunicorn and Node.js at 70% load behind the proxy, against plain nginx
//	site        requests per second of a web shop, against PostgreSQL, rqlite and plain SQLite; CPU time per page
//	https       requests per CPU second over HTTP/2, against nginx and Caddy in front of the proxy (needs root)
//	read-scaling  requests per second of a Django site on three hosts, against one host (needs root)
//	tenants     cost of requests, joins and failovers with 3,000 tenants, and signups (-tenants, -signups, -failures)
//	tenant-archive  only the archive's share of "tenants": monthly requests and disaster recovery (-tenants)
//	tenant-join   time for two nodes to join, and for the first host failure after that (-tenants)
//	tenant-quota  elections in the four minutes after a host failure, with 1,000 tenants and a CPU quota (-quota; needs root)
//	tenant-reads  bytes read per switchover with twenty idle tenants of 10 and of 100 MB (less with -mb)
//	tenant-stop   time for a single voter's clean stop after a commit to each of 1,000 tenants (fewer with -tenants)
//	sql         point reads and durable inserts against rqlite, write latency, and the cost of remote readers
//	sql-export  CPU time of lsnode sql for a million rows in each format, against sqlite3
//	sql-import  CPU time of lsnode sql for a dump of 200,000 statements, against sqlite3
//	changes-export  CPU time of lsnode changes for a million rows, as text and JSON, against sqlite3
//	backfill    CPU time of a backfill of 100,000 rows to a webhook with exclude-column, against one without
//	nats-sink   events per second of a NATS sink over a round trip of 10 ms, plus up to 25% of jitter (needs root)
//	commands    CPU time of lsnode health, status and sync with a node's configuration file, against curl
//	sync        commits durable on a quorum with 1, 4 and 16 clients, against rqlite
//	reads       reads per second on a follower, against a plain database under the same writes
//	vanish      failover time after the primary's host is partitioned (needs root)
//	kill        failover time after SIGKILL of the primary's lsnode, with its guard alive
//	switchover  gap between successful writes during a switchover
//	application waits and failed requests through the proxy in a switchover, a reboot and a host's loss (-app-start)
//	deploy      waits and failed requests in a deploy, with one port and with two (-app-start)
//	two         failover, syncs and S3 requests with two hosts and the archive as third voter
//	seed        time to seed a new node, against copying the file over one TLS connection
//	snapshot    time to archive a snapshot of a database that is not in the page cache
//	repair      time to repair 1% of the pages, against reading both files once
//	restore     restore from a real S3 server, against litestream restore
//	summary     lsnode changes --summary through a slow store, against one restore
//	requests    S3 requests and bytes, idle and at 100 commits/s, against litestream replicate
//	start       startup time with a large and with a small database
//	cold-start  repeated starts without a volume, against litestream restore and replicate
//	idle        CPU, memory and file descriptors for many idle databases, against Litestream
//	quiet       wakeups and CPU of one quiet host, against Litestream
//	quiet-costs  its device writes, fsyncs and requests, against Litestream and SQLite alone (needs root)
//	quiet-replica  traffic of an idle read replica (needs root)
//	many        time until 100 and 1,000 databases are writable on a new primary
//	databases, followers, sizes  lag and CPU as each of these grows
//	slow-disk   commit times on a cheap disk during scans, snapshots and seeding; device flushes (needs root)
//	structure   time and memory of the structure check at -mb and a tenth of it; commit times during it on that disk
//	slow-tenants  disk operations, commit times and backup delay with 200 tenants on that disk (needs root)
//	wan         bytes per commit and read replica, the rate on a slow link, and the effect on voters (needs root)
//
// If the benchmark runs as root, "site" and the parts whose names start with "tenant" run their nodes as the user nobody,
// who needs access to -dir.
//
// The CPU time of a command or a backfill includes that of the nodes and their helper processes, less what they use when
// idle. A missing, repeated or misplaced row fails the benchmark.
//
// The "rate" benchmark measures one sustained minute for every five rounds. A shorter -span shortens that minute.
//
// The "read-scaling" benchmark gives each host a cgroup with 0.4 cores, which its application shares with nginx or lsnode.
// It needs nginx, gunicorn and Django, and takes about 11 minutes. The cluster is measured behind nginx as a load balancer,
// with least connections and with round robin. A failed request, or a page that lacks its visitor's last write, fails the
// benchmark.
//
// The "site" benchmark runs the application in testcluster/shop, and needs nginx. Without Debian's package postgresql, it
// skips that comparison. A failed request, or a confirmed order that the database lacks afterwards, fails the benchmark.
//
// The -wan flag selects among the measurements of "wan": bytes, link, outage, fanout and lan.
//
// LSNODE_BIN names the binary under test, which is otherwise built. With -against PATH, each round runs the whole
// benchmark once on either binary, and the rounds share -runs, -handovers and -failures. Benchmarks without rounds, such
// as "requests", are repeated too. A second table then shows each figure's ratio between the binaries, its confidence
// interval and a verdict. "no difference" means that the interval includes 1, so read its width. "inconclusive" calls
// for more rounds.
//
// A benchmark that cannot run, for example without root for network namespaces or because lsnode lacks a
// command, is listed as skipped with the reason. The -quick flag is a smoke test whose results are meaningless.
// The -long flag adds measurements with 5,000 databases and uses 4 GB for large databases.
//
// The "requests" benchmark counts idle requests before it applies any load. Commits trigger archive compactions
// 30 seconds, five minutes and an hour later, and those are a one-time cost of the commits, not of idling.
//
// The comparison with rqlite is skipped unless -rqlited names a binary. By default, Litestream and the S3
// server are built from the modules under tools/. A missed target is reported, but does not make the command
// fail.
//
// # Figures for developers
//
// docs/speed.md describes the machine, and has the figures that users need. The next two tables come from "-parts
// tenants -rounds 1 -time 1s -signups 100 -failures 0". Counting system calls needs root and perf. CPU time covers
// all nodes.
//
//	With an archive                     300 tenants  3,000 tenants
//	CPU time per tenant for a failover  3.2 ms       2.5 ms
//	… for a switchover                  5.8 ms       6.0 ms
//	… for two nodes joining             21 ms        25 ms
//
//	Per request without idle work, with 1 / 3,000 tenants  CPU time        System calls
//	GET on the primary                                     0.36 / 0.60 ms  41 / 59
//	GET on a follower                                      0.16 / 0.19 ms  12 / 12
//	Synced POST through a follower                         1.9 / 2.8 ms    163 / 167
//
// "-parts tenant-reads -rounds 1" counts the bytes that all three nodes read from files and sockets in each of two
// switchovers, and in the six seconds after it. The nodes run without root, as the service does.
//
//	Twenty idle tenants  Read per switchover  Range
//	10 MB each           44.02 MB             43.99 to 44.05 MB
//	100 MB each          44.00 MB             43.98 to 44.03 MB
//
// At full speed on two cores, compressing and rebuilding pages for a read replica lowers the commit rate to 0.88 of
// that with whole pages ("-wan lan -rounds 5 -time 1s").
package main
