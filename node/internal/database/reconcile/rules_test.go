package reconcile

// rules has switches for the safety and convenience rules that lsnode follows when it reconciles a database
// file with its log. Setting a field disables one rule in the model, so that a test can show what goes wrong
// without it.
type rules struct {
	noEarlier, anyCounters, giveWayDamaged, noHold, noWait, noSuspect, cutAtOnce, captureNothing bool
	anyClosed, noKeep, trustPath, anyWhole, forgetOdd, noLast, lateRecord, anyCommits            bool

	// Each of these fields makes a node careless when it inspects its database file:
	//   - anySalt: accept a WAL whose salt differs from the one in the node's transaction log.
	//   - anyFrame: accept a WAL whose last replicated frame has a different checksum now.
	//   - notBelow: do not check the pages of the main file for damage.
	//   - markInWAL: believe a read-only flag in the WAL, even if the main file lacks it.
	//   - keepWAL: keep a WAL that belongs to an earlier file at the same path.
	anySalt, anyFrame, notBelow, markInWAL, keepWAL bool
	// Each of these fields makes a node do something unsafe:
	//   - dropNameless: close a deleted or replaced database file without saving it in quarantine.
	//   - bareWAL: omit the header page from the first commit in a replica's WAL.
	//   - trustDead: assume that another node can supply a replica, even if no running node can.
	//   - staleWAL: leave the WAL of a replaced file next to the new file.
	//   - closeAny: make a file read-only without first recording that applications may have written to it.
	//   - repairOpen: repair the primary's file while applications can write to it.
	//   - markInWALAlone: set the read-only flag only in the WAL, and not in the main file.
	dropNameless, bareWAL, trustDead, staleWAL, closeAny, repairOpen, markInWALAlone bool

	// noRevoke disables the last resort for stopping writers. If a node cannot commit the database's read-only
	// flag, it normally locks all clients out by invalidating SQLite's wal-index.
	noRevoke bool
}

// weakenObservation simulates a node that skips the checks that r turns off. It falsifies the matching facts in
// o, the result of inspecting a database file.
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

// weakenAction simulates a node that ignores the rules that r turns off. It takes the correct action for a
// database file, and returns what such a node would do instead.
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
// without first saving a copy of them.
const cut Action = -1
