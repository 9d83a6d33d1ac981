package layout

import (
	"path"
	"strings"

	"github.com/lsnode/lsnode/walstream"
)

// Abandonment records that an epoch has commits which the database lacks, as after a reset to a disk image, or that
// those commits may now expire. Like a [Mark], it is an object beside the database's epoch folders whose key holds all
// of its information, and which earlier versions ignore.
//
// An acceptance is a second object, because a store's credentials may not permit deletion.
type Abandonment struct {
	Epoch    walstream.Epoch
	Accepted bool
}

// Key returns the key of the record.
func (a Abandonment) Key(database string) string {
	if a.Accepted {
		return database + "/accepted-" + a.Epoch.String()
	}
	return database + "/abandoned-" + a.Epoch.String()
}

// ParseAbandonment is the inverse of [Abandonment.Key]. It returns false for any other key.
func ParseAbandonment(key string) (a Abandonment, ok bool) {
	kind, epoch, _ := strings.Cut(path.Base(key), "-")
	a.Accepted = kind == "accepted"
	a.Epoch, _ = walstream.ParseEpoch(epoch) // an epoch that does not parse yields a different key
	return a, a.Key(path.Dir(key)) == key
}
