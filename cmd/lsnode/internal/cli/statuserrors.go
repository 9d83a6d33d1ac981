package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/node/api"
)

// sharedError is an error of the archive, and the other databases that fail for the same cause.
type sharedError struct {
	database, text string
	others         []string
}

// rootCause returns the innermost part of an error's text, which names neither the object nor the request. It returns a text
// of several errors unchanged.
func rootCause(text string) string {
	if i := strings.LastIndex(text, ": "); i >= 0 && !strings.Contains(text, "\n") {
		return text[i:]
	}
	return text
}

// groupByCause returns the first error or warning with each cause. An outage of the store fails every database.
func groupByCause(databases []api.ArchiveDatabase) (groups []sharedError) {
	for _, db := range databases {
		for _, text := range []string{db.Error, db.Warning} {
			if text == "" {
				continue
			}
			i := slices.IndexFunc(groups, func(g sharedError) bool { return g.database != db.Name && rootCause(g.text) == rootCause(text) })
			if i < 0 {
				groups = append(groups, sharedError{database: db.Name, text: text})
			} else {
				groups[i].others = append(groups[i].others, db.Name)
			}
		}
	}
	return groups
}

// writeArchiveErrors writes the databases' errors, once for each cause, and without those that follow among the problems.
func writeArchiveErrors(b *strings.Builder, databases []api.ArchiveDatabase, problems []api.Finding) {
	const maxNamed = 5
	for _, g := range groupByCause(databases) {
		if !quoted(problems, g.text) {
			fmt.Fprintf(b, "\narchive of %s: %s\n", printable(g.database), printableError(g.text))
		}
		if len(g.others) == 0 {
			continue
		}
		names := strings.Join(g.others[:min(len(g.others), maxNamed)], ", ")
		if more := len(g.others) - maxNamed; more > 0 {
			names += fmt.Sprintf(" and %d more", more)
		}
		fmt.Fprintf(b, "\narchive of %s: the same cause as for %s; --json has each error\n", printable(names), printable(g.database))
	}
}
