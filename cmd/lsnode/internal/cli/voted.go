//go:build linux && cgo

package cli

import (
	"github.com/lsnode/lsnode/internal/core/archiving/voterlog"
)

// The voted type lets a restore include commits that are not archived yet. A two-host cluster can use the
// archive's object store as its third voter. The store then also holds a separate log of recent commits, which
// this type reads.
type voted = voterlog.Restorer
