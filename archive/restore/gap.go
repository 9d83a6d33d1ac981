package restore

import (
	"context"
	"math"
	"slices"

	"github.com/lsnode/lsnode/archive/layout"
)

// bridge gives the oldest folder of c a parent if its manifest names none, although an earlier folder holds the
// history that leads to it. It reports whether that folder has a parent afterwards.
//
// A primary starts without a parent if it cannot compare the archive's end with its log: after it has used another
// destination for a while, or in a copy that lacks metadata. Such a folder starts with a snapshot, so no restore of its
// transactions needs the parent. The link exists only in memory, and has no checksum.
func (s *Source) bridge(ctx context.Context, c Chain) (bool, error) {
	m := &c.last().Manifest
	if m.Parent != 0 || m.Start.IsZero() {
		return m.Parent != 0, nil
	}
	s = s.scoped(c.last().scope)
	epochs, err := s.Epochs(ctx)
	if err != nil {
		return false, err
	}
	for _, epoch := range slices.Backward(epochs) {
		if epoch >= m.Epoch || epoch > m.Start.Epoch || !s.scope.Spans(epoch) {
			continue
		}
		// A reset to a disk image may have abandoned any history since the last recovery; see [Source.planAbandoned].
		if layout.MayBeReset(m.Start.Epoch, m.Epoch) && layout.SameSeries(epoch, m.Epoch) {
			break
		}
		f, err := s.folderUnlessEmpty(ctx, epoch)
		if absent(err) {
			break
		} else if err != nil {
			return false, err
		}
		if f != nil && len(f.Objects) > 0 {
			m.Parent, m.Branch = epoch, min(m.Start.TXID, Chain{f}.newest(math.MaxUint64))
			break
		}
	}
	return m.Parent != 0, nil
}
