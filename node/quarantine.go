package node

import "github.com/lsnode/lsnode/internal/core/database/quarantine"

// Kept describes one entry of a [Quarantine].
type Kept = quarantine.Entry

// Quarantine is the directory in which a node saves diverged content: commits that the node had and the
// cluster lacks.
type Quarantine = quarantine.Dir

// QuarantineOf returns the quarantine of the node that uses dataDir.
func QuarantineOf(dataDir string) Quarantine { return quarantine.Of(dataDir) }
