package structure

// This file compares the damage that two checks have found.

import (
	"errors"
	"fmt"
	"slices"

	"github.com/lsnode/lsnode/internal/sys/lazyregexp"
	"github.com/lsnode/lsnode/internal/sys/quickcheck"
)

// volatile matches the parts of a finding that ordinary writes change: a cell's index in its page, and the bounds of the
// page's content.
var volatile = lazyregexp.New(` cell \d+| right child| \d+\.\.\d+`)

// siteOf returns a description of one finding that stays the same while the damage does.
func siteOf(finding string) string {
	var counted, inHeader int64
	if _, err := fmt.Sscanf(finding, "Freelist: size is %d but should be %d", &counted, &inHeader); err == nil {
		return fmt.Sprintf("Freelist: size is off by %d", inHeader-counted)
	}
	return volatile.ReplaceAllString(finding, "")
}

// sitesOf returns one site for each finding in err, sorted. Two damaged cells of a page can have equal sites.
func sitesOf(err error) (sites []string) {
	findings, ok := errors.AsType[quickcheck.Findings](err)
	if !ok {
		findings = []string{err.Error()}
	}
	for _, finding := range findings {
		sites = append(sites, siteOf(finding))
	}
	slices.Sort(sites)
	return sites
}

// listsAll reports whether err lists all damage. SQLite stops at a limit, and at a schema or row that it cannot decode.
func listsAll(err error) bool {
	findings, ok := errors.AsType[quickcheck.Findings](err)
	return ok && !findings.Truncated()
}

// Explains reports whether the finding covers all damage in err, which wraps sqlitedb.ErrMalformed.
func (r Record) Explains(err error) bool {
	known := r.Sites
	for _, site := range sitesOf(err) {
		i, found := slices.BinarySearch(known, site)
		if !found {
			return false
		}
		known = known[i+1:]
	}
	return true
}
