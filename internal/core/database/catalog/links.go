package catalog

// RecreateLinks restores the missing links at the paths that the operator has named, if the node runs an application. Its
// start script may be the only program that creates them, as in a new container, but starts only once the databases are
// available. Call it at the node's start, before the databases are opened.
func (s *Set) RecreateLinks() {
	if !s.Config.HasApplication() {
		return
	}
	for name := range s.Registry.Local() {
		if s.Registry.Explicit(name) && !s.Unregistered(name) {
			s.Peek(name).RecreateLink()
		}
	}
}
