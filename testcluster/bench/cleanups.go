package main

import (
	"errors"
	"slices"
)

// cleanups collects the steps that stop a benchmark's processes. The zero value has none.
type cleanups []func() error

// onClose adds a step.
func (c *cleanups) onClose(step func() error) { *c = append(*c, step) }

// stopOnClose adds a step that stops a server.
func (c *cleanups) stopOnClose(s *server) {
	c.onClose(func() error { s.stop(); return nil })
}

// close runs all steps, the newest first.
func (c *cleanups) close() (err error) {
	for _, step := range slices.Backward(*c) {
		err = errors.Join(err, step())
	}
	return err
}
