package reconcile

// rules has switches for the safety and convenience rules that lsnode follows when it reconciles a database
// file with its log. Setting a field disables one rule in the model, so that a test can show what goes wrong
// without it.
type rules struct {
	noEarlier, anyCounters, giveWayDamaged, noHold, noWait, noSuspect, cutAtOnce, captureNothing bool
	anyClosed, noKeep, trustPath, anyWhole, forgetOdd, noLast, lateRecord, anyCommits            bool

	// Each of these fields disables one safety check, so that a test can show that the check is needed:
	//   - anySalt: accept a WAL whose salt does not match the transaction log.
	//   - anyFrame: accept a WAL whose last replicated frame has changed.
	//   - notBelow: do not check the main file's pages for damage.
	//   - markInWAL: trust a read-only mark that is only in the WAL.
	//   - keepWAL: keep a WAL that is left over from a replaced file.
	//   - anyBase: let a new primary ship commits that have modified an overwritten page.
	anySalt, anyFrame, notBelow, markInWAL, keepWAL, anyBase bool
	// Each of these fields injects one bug into the simulated node:
	//   - dropNameless: close a deleted or replaced database without quarantining it.
	//   - bareWAL: start a replica's WAL without the header page that marks it read-only.
	//   - trustDead: count on another node's replica even if that node is down.
	//   - staleWAL: leave a replaced file's WAL next to the new file.
	//   - closeAny: make a file read-only without recording that applications may have changed it. The file can
	//     then pass for an unmodified replica.
	//   - repairOpen: repair the primary's file while applications can write to it.
	//   - markInWALAlone: mark the database read-only in the WAL but not in the main file.
	dropNameless, bareWAL, trustDead, staleWAL, closeAny, repairOpen, markInWALAlone bool

	// If a node cannot mark its database read-only, it normally stops writers by invalidating SQLite's
	// wal-index. noRevoke turns that fallback off.
	noRevoke bool
}

// weakenObservation simulates disabled safety checks by falsifying what a node observed about its database
// file.
func (r *rules) weakenObservation(o Observation) Observation {
	if r.noEarlier && o.Content == EarlierState {
		o.Content = Differs
	}
	o.CountersPlausible, o.MatchesRecord, o.HadFullLog = o.CountersPlausible || r.anyCounters, o.MatchesRecord || r.anyClosed, o.HadFullLog || r.anyWhole
	o.Tampered, o.OnlyReplica, o.Quiescent = o.Tampered && !r.forgetOdd, o.OnlyReplica && !r.noLast, o.Quiescent || r.noWait
	o.ExtraCommits = o.ExtraCommits || r.anyCommits && o.WALContinues
	if r.captureNothing && o.MaybeDirty {
		o.Promoting = false
	}
	return o
}

// weakenAction simulates disabled rules by replacing the correct action with a faulty one.
func (r *rules) weakenAction(o Observation, a Action) Action {
	switch {
	case a == CreatePlaceholder && r.noHold:
		return Fetch
	case a == MarkDirty && r.noSuspect:
		return Fence
	case a == Quarantine && o.MaybeDirty && r.noKeep:
		return MarkClean
	case a == Quarantine && !o.MaybeDirty && r.cutAtOnce && Classify(o) != Other:
		return cut
	case a == HandOver && r.giveWayDamaged:
		return StepDown
	}
	return a
}

// cut is a deliberately unsafe action for tests. It drops commits from the end of a node's transaction log
// without first quarantining them.
const cut Action = -1
