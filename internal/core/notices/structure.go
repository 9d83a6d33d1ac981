package notices

import (
	"fmt"

	"github.com/lsnode/lsnode/internal/core/health"
	"github.com/lsnode/lsnode/node/api"
)

// structure adds the results of the structure check that are neither a pass nor a problem.
func (l *list) structure() {
	l.structures(health.KindUnknown, "lsnode verify --deep tries again", "the structure of %s on %s is not checked: %s",
		func(s *api.Structure) bool { return s.State == api.StructureNotChecked })
	l.structures(health.KindDamage, "", "%s on %s is malformed, which an operator has accepted: %s",
		func(s *api.Structure) bool { return s.Accepted })
}

// structures adds one notice for all databases that match. The format receives the first one's name, the node and the detail.
func (l *list) structures(kind, remedy, format string, match func(*api.Structure) bool) {
	var matches []api.Database
	for _, db := range l.Databases {
		if db.Structure != nil && match(db.Structure) {
			matches = append(matches, db)
		}
	}
	if len(matches) == 0 {
		return
	}
	if len(matches) > 1 {
		format += fmt.Sprintf(" (%d databases are affected)", len(matches))
	}
	l.add(kind, remedy, format, matches[0].Name, l.Node, matches[0].Structure.Detail)
}
