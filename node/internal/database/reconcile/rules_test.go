package reconcile

// rules take out what the decision rests on, one by one.
type rules struct {
	noEarlier, anyCounters, giveWayDamaged, noHold, noWait, noSuspect, cutAtOnce, captureNothing bool
	anyClosed, noKeep, trustPath, anyWhole, forgetOdd, noLast, lateRecord, anyCommits            bool

	anySalt, anyFrame, notBelow, markInWAL, keepWAL                                  bool // of what is seen
	dropNameless, bareWAL, trustDead, staleWAL, closeAny, repairOpen, markInWALAlone bool // of the steps

	noRevoke bool // fencing gives up if the mark cannot be committed
}

// see leaves out of an observation what a rule that is taken out would have noticed.
func (r *rules) see(o Observation) Observation {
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

// act changes an action to what would be done without a rule.
func (r *rules) act(o Observation, a Action) Action {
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

// cut is the log's tail cut off without being kept.
const cut Action = -1
