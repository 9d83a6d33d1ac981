package archiver

import "github.com/lsnode/lsnode/walstream"

// maxInheritedRenewals limits how many transactions [Archiver.inheritsOnlyRenewals] reads.
const maxInheritedRenewals = 8

// inheritsOnlyRenewals reports whether earlier primaries have left schema renewals unarchived, and the archive lacks
// nothing else. That is true of every idle database if the primary changes again soon after a failover. own is the result
// of Config.SchemaRenewal. It may read the log, so the caller must not hold a.mu.
func (a *Archiver) inheritsOnlyRenewals(name string, own walstream.Header) bool {
	archived, last := a.cfg.Node.Report(name), a.cfg.Log.Last(name)
	if last == own.Post {
		last = own.Pre
	}
	if archived.TXID == 0 || last.TXID <= archived.TXID || last.TXID-archived.TXID > maxInheritedRenewals {
		return false
	}
	from, ok := a.cfg.Log.At(name, archived.TXID)
	if !ok || from.Checksum != archived.Checksum {
		return false
	}
	for txn, err := range a.cfg.Log.Since(name, from) {
		if err != nil || !isEpochOrRenewal(txn) {
			return false
		}
	}
	return true
}

// isEpochOrRenewal reports whether a transaction starts an epoch, or changes only page 1 and does not come from a WAL.
func isEpochOrRenewal(txn *walstream.Txn) bool {
	if txn.Kind != walstream.KindPages || txn.WAL != (walstream.WALPosition{}) {
		return txn.Kind == walstream.KindEpoch
	}
	for page, err := range txn.Pages {
		if err != nil || page.No != 1 {
			return false
		}
	}
	return true
}
