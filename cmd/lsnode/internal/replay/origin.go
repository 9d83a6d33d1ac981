package replay

import (
	"slices"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/restore"
)

// Litestream reports whether Litestream wrote the archive.
func (t *Timeline) Litestream() bool { return t.steps[0].Folder.Litestream() }

// Compacted reports whether a restore point merges several uploads, so that its commits can be minutes apart.
func (t *Timeline) Compacted(p Point) bool {
	return p.First < p.TXID && !slices.ContainsFunc(t.objects, func(o restore.Step) bool {
		return o.Level == layout.LevelRaw && o.Max == p.TXID
	})
}
