// Package status reports the state of a cluster, and changes to it, as one node sees them.
//
//   - [Assess] gives the verdict on one node's observations, and [Combine] merges the problems of all nodes.
//   - [Overviews] gathers the state that each node reports, for the status page.
//   - [NameChecker] compares the names in this node's --db flags with the primary's.
//   - [Watcher] compares successive views of the cluster and emits an event for each difference.
//   - [DirtySet] emits commit events, at most a few times per second for each database.
//   - [Failover], [Timing] and [TimingChange] convert replicated state to its API form.
//
// The package only observes. It changes neither the cluster state nor any database.
//
// # Restore windows on the status page
//
// The node lists a database again after an upload, at most once a minute. Because objects expire, it also does so
// after a thirtieth of the retention period, by default a day. When a listing succeeds after an error, the other
// databases with errors become unknown until they are listed again.
package status
