package app

import "github.com/lsnode/lsnode/internal/optional/app/child"

// checkSignals returns an error while the application or the job worker has a process that lsnode has failed to signal.
func (a *Supervisor) checkSignals() error {
	for _, c := range []*child.Child{a.child, a.worker.child} {
		if c == nil {
			continue
		}
		if err := c.CheckSignals(); err != nil {
			return err
		}
	}
	return nil
}
