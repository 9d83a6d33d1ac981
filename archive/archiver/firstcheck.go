package archiver

import (
	"slices"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/walstream"
)

// storeEvidence is what a term's checks have shown about the store as a whole.
//
// The first checks of many databases take minutes. Meanwhile their recorded progress alone proves nothing, because the
// earlier primary may have written to another store. Finding one of its uploads here rules that out. An upload of this
// term does not, because an empty store accepts it too.
type storeEvidence struct {
	foundEarlierUpload bool
	checkFailed        bool // stays set after a repair, because other databases may have the same fault
}

// supportsRecords reports whether the recorded progress may stand in for the checks that have not finished.
func (e storeEvidence) supportsRecords() bool { return e.foundEarlierUpload && !e.checkFailed }

// recordedUpload identifies the last upload of a database that the Raft state had when the archiver registered it.
type recordedUpload struct {
	epoch walstream.Epoch
	txid  walstream.TXID // 0 if there was none
}

// foundIn reports whether a plan reaches the upload with an object from before the current epoch.
func (r recordedUpload) foundIn(plan *restore.Plan, current walstream.Epoch) bool {
	return r.txid != 0 && slices.ContainsFunc(plan.Steps, func(step restore.Step) bool {
		epoch := step.Folder.Manifest.Epoch
		return r.epoch <= epoch && epoch < current && step.Max >= r.txid
	})
}
