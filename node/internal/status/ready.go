package status

import (
	"errors"
	"sync/atomic"
)

// Tenant is the condition of a database that belongs to the watched directory and is not configured individually.
type Tenant struct {
	Err    error // why the node does not serve the database, or nil if it does
	Failed bool  // an attempt to serve it has failed, so waiting may not help
	New    bool  // the node has no commit of it yet
}

// TenantReadiness decides whether a node's tenants allow it to be ready. One tenant's trouble must not take the
// others out of service, and neither must a signup. The zero value is ready to use, and safe for concurrent use.
type TenantReadiness struct{ started atomic.Bool }

// Check returns nil if the node serves enough tenants, and otherwise the errors of those that it does not serve.
// othersServed reports whether it serves any individually configured database.
//
// After a start, Check waits until every tenant is served or has failed, so that a rolling upgrade does not proceed
// too early. From then on, it only requires that at least half are served, not counting new ones. If more are not,
// the cause is probably the node.
func (r *TenantReadiness) Check(tenants []Tenant, othersServed bool) error {
	var (
		errs             []error
		served, unserved int
		pending          bool
	)
	for _, t := range tenants {
		if t.Err == nil {
			served++
			continue
		}
		errs, pending = append(errs, t.Err), pending || !t.Failed
		if !t.New {
			unserved++
		}
	}
	if othersServed {
		served++
	}
	if served == 0 || served < unserved || pending && !r.started.Load() {
		return errors.Join(errs...)
	}
	r.started.Store(true)
	return nil
}
