package sql

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/lsnode/lsnode/internal/optional/sql/prescan"
	"github.com/lsnode/lsnode/internal/sys/budget"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/api/hrana"
)

const (
	// smallRequest is the size in bytes up to which an SQL request is decoded without first reserving memory
	// for it.
	smallRequest = 16 << 10
	// bytesPerValue is the approximate memory that one JSON value needs once it is decoded.
	bytesPerValue = 64
	// decodingBudget is the memory, in bytes, available for decoding large SQL requests concurrently. A request
	// that needs more than this reserves the entire budget, and so excludes other large requests. Requests that
	// continue a transaction are exempt.
	decodingBudget = 64 << 20
	// statementLimit is the number of statements at which a request is rejected.
	statementLimit = 100_000
	// parameterLimit is the most parameters that SQLite allows in a statement.
	parameterLimit = 32766
	// bytesPerElement is the approximate memory needed to convert one parameter or condition to another format.
	bytesPerElement = 256
	// minMemory replaces a lower --sql-memory in the node's own limits, so that a request of the largest size still fits.
	minMemory = 256 << 20
)

var errBusy = &api.SQLError{Status: http.StatusServiceUnavailable, Code: hrana.Busy, Message: budget.ErrExhausted.Error()}

// decodingCost estimates the bytes of memory needed to decode a request, or returns 0 for a small one. It
// returns an error if the decoded JSON values would need more than max(memory, decodingBudget) bytes, or if the
// request has too many statements.
func decodingCost(body []byte, summary prescan.Summary, memory int64) (int64, error) {
	if len(body) <= smallRequest {
		return 0, nil
	}
	if summary.Statements >= statementLimit {
		return 0, &api.SQLError{Status: http.StatusBadRequest, Code: hrana.BadRequest, Message: fmt.Sprintf(
			"the request has too many statements: %d, and it must have fewer than %d; split it", summary.Statements, statementLimit)}
	}
	values, limit := int64(summary.Values), max(memory, decodingBudget)/bytesPerValue
	if values > limit {
		return 0, &api.SQLError{Status: http.StatusRequestEntityTooLarge, Code: hrana.BadRequest,
			Message: fmt.Sprintf("the request has more than %d JSON values; split it, or raise --sql-memory", limit)}
	}
	return 2*int64(len(body)) + values*bytesPerValue, nil
}

// CheckSize returns an error if a request, in any format, has too many statements or values. It does not decode the
// request, which would take many times its size in the process that holds the lease.
func (s *Service) CheckSize(body []byte) error { return checkConvertible(body, s.Config.SQLMemory) }

func checkConvertible(body []byte, memory int64) error {
	if len(body) <= smallRequest {
		return nil
	}
	if _, err := decodingCost(body, prescan.Summarize(body), memory); err != nil {
		return err
	}
	switch shape, limit := prescan.Measure(body), max(memory, minMemory)/bytesPerElement; {
	case shape.Parameters > parameterLimit:
		return badRequest(fmt.Errorf("too many SQL variables: a statement has %d, and SQLite allows %d; split it",
			shape.Parameters, parameterLimit))
	case shape.Nested:
		return badRequest(errors.New("a parameter's value is an array or an object; send it as text"))
	case int64(shape.Elements) > limit:
		return &api.SQLError{Status: http.StatusRequestEntityTooLarge, Code: hrana.BadRequest, Message: fmt.Sprintf(
			"the request has more than %d statements, parameters and conditions; split it, or raise --sql-memory", limit)}
	}
	return nil
}

// reserve waits a limited time for the memory needed to decode a large SQL request.
//
// A request that continues a transaction reserves nothing. Other requests may hold all the memory while they
// wait for that transaction's write lock, so waiting for them would deadlock.
func (s *Service) reserve(ctx context.Context, pipeline []byte, summary prescan.Summary,
	open bool) (release func(), err error) {
	cost, err := decodingCost(pipeline, summary, s.Config.SQLMemory)
	if cost == 0 || open {
		return func() {}, err
	}
	ctx, cancel := context.WithTimeout(ctx, primaryTimeout)
	defer cancel()
	cost = min(cost, decodingBudget)
	if s.largeRequests.Acquire(ctx, cost) != nil {
		return nil, errBusy
	}
	return func() { s.largeRequests.Release(cost) }, nil
}
