package reconcile

// rules has one switch for each safety or convenience rule that lsnode follows when it reconciles a file.
// Setting a field disables that rule in the model, so that tests can show that the rule is needed.
type rules struct {
	noEarlier, anyCounters, giveWayDamaged, noHold, noWait, noSuspect, cutAtOnce, captureNothing bool
	anyClosed, noKeep, trustPath, anyWhole, forgetOdd, noLast, lateRecord, anyCommits            bool

	// Each of these fields disables one of the checks that a node makes when it inspects its file.
	anySalt, anyFrame, notBelow, markInWAL, keepWAL bool
	// Each of these fields disables one of the precautions that a node takes when it fences, closes or repairs
	// its file.
	dropNameless, bareWAL, trustDead, staleWAL, closeAny, repairOpen, markInWALAlone bool

	noRevoke bool // If the fence mark cannot be committed, give up instead of making the wal-index unusable.
}

// weakenObservation alters an observation to hide what the disabled rules would have detected.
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

// weakenAction returns the action that would be taken without the disabled rules.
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

// cut is a test-only action that truncates the log's tail without quarantining it.
const cut Action = -1
