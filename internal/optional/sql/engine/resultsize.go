package engine

import (
	"errors"
	"strings"

	"github.com/lsnode/lsnode/internal/sys/sqltext"
	"github.com/lsnode/lsnode/node/api/hrana"
)

// Every statement needs an entry in the response, even after rows have filled it. The fixed part of an entry and the
// first freeText bytes of its column list or error therefore do not count against maxResponse. The number of
// statements bounds them.
const freeText = 512

// maxScriptResults limits [scriptResults], because a script's semicolons may be in its values. It covers a request of
// "lsnode sql".
const maxScriptResults = 1000

// scriptResults estimates how many results the scripts in p return. Their memory is reserved before p runs. If memory
// is short, the request then waits or is rejected as a whole, instead of failing after some statements have committed.
func scriptResults(p *hrana.Pipeline) (n int) {
	for i := range p.Requests {
		if q := &p.Requests[i]; q.WantRows && q.SQL != nil {
			n += strings.Count(*q.SQL, ";") + 1
		}
	}
	return min(n, maxScriptResults)
}

// chargeText is like [request.charge] for a statement's column list or error.
func (r *request) chargeText(n int) error {
	if !r.reserve(min(n, freeText)) {
		return errNoMemory
	}
	return r.charge(max(n-freeText, 0))
}

// chargeError charges an error, and reports whether it fits.
func (r *request) chargeError(e *hrana.Error) bool {
	size := len(`{"type":"step_error","step":100000,"error":{"message":"","code":""}},`) + len(e.Code) + escapedLen(e.Message)
	return size <= resultSize || r.chargeText(size-resultSize) == nil
}

// abortIfSkipped rolls back the open transaction if err shows that one of lsnode's limits kept a statement from
// running. A COMMIT later in the pipeline would otherwise commit a part of the transaction. A read leaves nothing
// out, so the client may repeat it with fewer rows.
func (r *request) abortIfSkipped(kind sqltext.Kind, err error) {
	e, ok := errors.AsType[*hrana.Error](err)
	if !ok || e.Code != hrana.ResponseTooLarge && e.Code != hrana.Busy || kind.ReadOnly() || !r.inTransaction() {
		return
	}
	r.disconnect()
	r.markLost(hrana.TransactionLost, "the transaction was rolled back because a statement failed with "+e.Code+
		"; send ROLLBACK, and retry the whole transaction")
}
