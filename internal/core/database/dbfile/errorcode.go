package dbfile

import (
	"errors"

	"github.com/lsnode/lsnode/internal/core/health"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
)

// errorCode returns the code under which the status reports a database's error, or "".
func errorCode(err error) api.Code {
	switch sqlitedb.Refused(err) {
	case health.AwaitsVolume:
		return api.CodeAwaitsVolume
	case sqlitedb.NoAccess, sqlitedb.NotDatabase, sqlitedb.Encrypted, sqlitedb.NotRegular, sqlitedb.TooNew:
		return api.CodeNeedsOperator
	}
	if u, ok := errors.AsType[*Undecided](err); ok && u.Conflict || errors.Is(err, ErrUnrecognised) {
		return api.CodeNeedsOperator
	}
	return ""
}
