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
	if r.noEarlier && o.Content == Earlier {
		o.Content = Differs
	}
	o.Newer, o.Mine, o.Whole = o.Newer || r.anyCounters, o.Mine || r.anyClosed, o.Whole || r.anyWhole
	o.Odd, o.Alone, o.Still = o.Odd && !r.forgetOdd, o.Alone && !r.noLast, o.Still || r.noWait
	o.Commits = o.Commits || r.anyCommits && o.Continues
	if r.captureNothing && o.Open {
		o.Newest = false
	}
	return o
}

// act changes an action to what would be done without a rule.
func (r *rules) act(o Observation, a Action) Action {
	switch {
	case a == Hold && r.noHold:
		return Fetch
	case a == Suspect && r.noSuspect:
		return Close
	case a == Keep && o.Open && r.noKeep:
		return Settle
	case a == Keep && !o.Open && r.cutAtOnce && Relate(o) != Other:
		return cut
	case a == HandOver && r.giveWayDamaged:
		return GiveWay
	}
	return a
}

// cut is the log's tail cut off without being kept.
const cut Action = -1
