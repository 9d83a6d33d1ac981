package state

import "github.com/lsnode/lsnode/walstream"

// Position is a position in a database's log. The cluster's JSON always uses its text form.
type Position = walstream.Position
