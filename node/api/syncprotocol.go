package api

import (
	"net/url"

	"github.com/lsnode/lsnode/internal/core/confirm"
	"github.com/lsnode/lsnode/internal/core/httpwire"
)

// fileQuery returns the parameters that redirect a sync to the database that has the given file, if there is one.
func fileQuery(f confirm.File) url.Values {
	if f.ID == "" {
		return nil
	}
	return url.Values{"file": {f.ID}, "path": {f.Path[max(len(f.Path)-httpwire.MaxPathHint, 0):]}}
}
