// This file tells the epochs of ordinary elections from those that a recovery or a takeover skips to. Across
// such a skip, two clusters may have written to an archive at the same time.

package layout

import "github.com/lsnode/lsnode/walstream"

// seriesStep is the distance at which series start. It equals that of state.Beyond, which this layer cannot import.
const seriesStep = 1_000_000

// SameSeries reports whether no recovery or takeover lies between two epochs.
func SameSeries(a, b walstream.Epoch) bool { return a/seriesStep == b/seriesStep }

// ResetSkip is the number of epochs by which a cluster that was reset to a disk image moves past the archive's epoch.
// The abandoned history may have had terms that never reached the archive. A restore by time relies on this being far
// less than a recovery skips, and recognizes a reset by this distance.
const ResetSkip = 100

// MayBeReset reports whether two epochs of one series are far enough apart for a reset to lie between them.
func MayBeReset(earlier, later walstream.Epoch) bool {
	return SameSeries(earlier, later) && later > earlier+ResetSkip
}
