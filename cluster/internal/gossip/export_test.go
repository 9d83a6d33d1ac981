package gossip

// Started reports whether memberlist runs.
func (g *Gossip) Started() bool {
	select {
	case <-g.started:
		return g.list != nil
	default:
		return false
	}
}
