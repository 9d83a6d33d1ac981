// Package app connects a node to the application that uses its databases.
//
// [Supervisor] runs the application as a child process (package child), either all the time or only while the
// node is primary. [Proxies] runs the HTTP proxies in front of the application (package proxy) and tells them
// which node is primary and which commits are visible locally.
//
// A term is one period during which this node is primary; its epoch identifies it. If the application is
// configured to start or restart with each term, the proxies send it write requests only after it has been
// started for the current term, or found to need no restart (package connections). In every start and restart, the
// application's phase (package lifecycle) tells the proxies whether to deliver, reroute or hold a request.
//
// An application can run and yet be unable to write. [Proxies.Findings] reports the evidence: failed write
// requests, a daemon that has outlived a restart, or a failed promote hook.
//
// Two further faults concern hosts that may become primary, and lower their rank in a planned handover: a missing
// working directory, and the failing health page of an application in its own service ([Supervisor.WatchService]).
//
// If the application exits on its own, the node normally stops; package child lists the exceptions. With
// Config.ExecSupervise, the application is instead restarted with back-off, and a primary whose application
// keeps failing tries to hand its role over.
//
// The supervisor also runs the job worker (Config.ExecPrimary), a second process that runs only on the writable
// primary. It starts after the application, and stops before it in a switchover or a restart. A handover also
// waits for the commands of "lsnode on-primary" (package onprimary), which the supervisor does not start.
//
// [Deployer] serves "lsnode restart-app" (package rollout). On each host it drains the proxies, rereads the
// configuration, restarts the application, and waits until it is healthy. With two ports, it instead starts the new release
// beside the previous one, and switches the first proxy over once that release is healthy ([Supervisor.deployBeside]).
//
// # The default health check
//
// When the application starts outside a deploy, the default check must guess whether it is still loading. A failed
// connection or status 502 means that it is, so requests are withheld. Status 503, status 504 or no response may
// instead be normal for "/". For those results, lsnode decides by how the application responded to the check after
// its previous start. lsnode forgets that response when the node restarts.
//
//	The previous process                                                 Requests are withheld for up to
//	Responded within a second, with a status other than 502, 503 or 504  30 s
//	Was slow, or returned 502, 503 or 504                                0.25 s
//	Unknown, as at the first start                                       2 s
//
// The default check uses the name that a deploy has selected, or else a recent visitor's. With a name, it requests an
// unused path instead of "/", and a silence withholds requests for only 2 s. On status 503 or 504, a second request
// without the name decides, so that a maintenance page is not mistaken for a loading application.
//
// # Directories that are not replicated
//
// lsnode refuses to replicate some directories below --db-dir, such as symbolic links. A write to a database in such
// a directory must not be confirmed, so the proxy searches the directory on every write request. It searches one
// level at a time, and goes no deeper once it has seen 1,000 files without finding a database.
//
// # Host names in health checks
//
// Many applications reject unknown host names, or redirect to HTTPS. The check therefore tries the host names and
// protocols of recent requests that the node has served or forwarded successfully. Whenever a check passes, the node
// stores them for its next start. With --exec-health PATH, the check tries them only after a redirect or a 4xx status.
// After a 4xx status, it also tries the names that other nodes have seen; the default check does that only in a deploy.
package app
