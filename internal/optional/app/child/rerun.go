package child

// Rerun is [Child.Restart] with the current program. The caller must exclude a concurrent deploy.
func (c *Child) Rerun() (restarting bool) {
	_, program, _ := c.next()
	return c.Restart(program)
}
