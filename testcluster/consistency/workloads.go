package main

import (
	"context"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/consistency/model"
)

// method performs an operation through a node, and sets its outcome and result.
type method func(*client, context.Context, *testcluster.Node, *model.Op)

// carrier is what a client returns to the cluster to continue its session.
type carrier int

const (
	byBookmark carrier = iota + 1
	byBaton
	byCookies
)

// workload is one way to use the cluster, and the promise that its rows are checked against.
type workload struct {
	name    string
	kinds   []model.Kind // chosen at random; the first is a write
	perform method
	reads   model.Promise // with OwnWrites, a session is one run of a node; otherwise it is one client
	carries carrier
	commit  string // the header Lsnode-Commit
	costly  bool   // it blocks other writers or forces uploads, so its clients write less often
	control bool   // it is checked against more than the manual promises, so the check must fail
}

var (
	register   = []model.Kind{model.Write, model.Swap, model.Swap}
	list       = []model.Kind{model.Append, model.Read}
	idempotent = []model.Kind{model.Add}
)

// These workloads check the manual's promises. docs/tested.md lists them.
var (
	sqlRegister    = &workload{name: "sql-register", kinds: register, perform: (*client).sql}
	sqlRetry       = &workload{name: "sql-retry", kinds: idempotent, perform: retrying((*client).sql)}
	sqlArchive     = &workload{name: "sql-archive", kinds: idempotent, perform: retrying((*client).sql), commit: "archive", costly: true}
	sqlSyncedRead  = &workload{name: "sql-synced-read", kinds: list, perform: (*client).syncedRead}
	sqlLockedRead  = &workload{name: "sql-locked-read", kinds: list, perform: (*client).lockedRead}
	sqlTransaction = &workload{name: "sql-transaction", kinds: list, perform: (*client).transaction, reads: model.AnyPrefix, costly: true}
	sqlSameNode    = &workload{name: "sql-same-node", kinds: list, perform: (*client).sql, reads: model.OwnWrites}
	sqlBookmark    = &workload{name: "sql-bookmark", kinds: list, perform: (*client).sql, reads: model.Monotonic, carries: byBookmark}
	sqlStream      = &workload{name: "sql-stream", kinds: list, perform: (*client).sql, reads: model.Monotonic, carries: byBaton}
	execRetry      = &workload{name: "exec-retry", kinds: idempotent, perform: retrying((*client).exec)}
	driverAppend   = &workload{name: "driver-append", kinds: list[:1], perform: (*client).driver}
	driverRetry    = &workload{name: "driver-retry", kinds: idempotent, perform: retrying((*client).driver)}
	proxyRegister  = &workload{name: "proxy-register", kinds: register, perform: (*client).proxy}
	proxyRetry     = &workload{name: "proxy-retry", kinds: idempotent, perform: retrying((*client).proxy)}
	proxyLink      = &workload{name: "proxy-link", kinds: idempotent, perform: (*client).link}
	proxyBookmark  = &workload{name: "proxy-bookmark", kinds: list, perform: (*client).proxy, reads: model.Monotonic, carries: byBookmark}
	proxyCookies   = &workload{name: "proxy-cookies", kinds: list, perform: (*client).proxy, reads: model.Monotonic, carries: byCookies}

	promises = []*workload{sqlRegister, sqlRetry, sqlArchive, sqlSyncedRead, sqlLockedRead, sqlTransaction, sqlSameNode,
		sqlBookmark, sqlStream, execRetry, proxyRegister, proxyRetry, proxyLink, proxyBookmark, proxyCookies, driverAppend, driverRetry}
)

// The controls use a weaker level than their check requires. They run only under the scripted faults that break them.
var (
	noWait          = &workload{name: "commit-without-wait", kinds: list[:1], perform: (*client).sql, commit: "no", control: true}
	majorityOnly    = &workload{name: "commit-without-archive", kinds: list[:1], perform: (*client).sql, control: true}
	plainRead       = &workload{name: "read-without-sync", kinds: list, perform: (*client).sql, control: true}
	sqlNoBookmark   = &workload{name: "sql-without-bookmark", kinds: list, perform: (*client).sql, reads: model.Monotonic, control: true}
	proxyNoBookmark = &workload{name: "proxy-without-bookmark", kinds: list, perform: (*client).proxy, reads: model.Monotonic, control: true}
	driverNoContext = &workload{name: "driver-without-context", kinds: list[:1], perform: (*client).driver, control: true}
	proxyNoSync     = &workload{name: "proxy-without-sync", kinds: list[:1], perform: (*client).proxy, control: true}
	linkNoSync      = &workload{name: "link-without-sync", kinds: idempotent, perform: (*client).link, control: true}
)
