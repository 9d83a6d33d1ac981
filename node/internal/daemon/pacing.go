package daemon

// mayPaceReads implements [dbfile.Pacing.Allowed]. A follower does not pace, because a candidate or a primary may be
// waiting for its pages.
func (n *Node) mayPaceReads() bool {
	r := n.roles.Session()
	if r == nil || !r.Valid() || r.Phase.Leaving() || n.handover.Stopping() {
		return false
	}
	// The supervised application and the proxies wait until the databases are open.
	return !n.cfg.HasApplication() && len(n.cfg.Proxies) == 0 || n.roles.Opened()
}
