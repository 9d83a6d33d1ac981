package capture

import "context"

// Pause starts a pause and leaves it to expire.
func (c *Capture) Pause(ctx context.Context) (bool, error) {
	p, err := c.hold.pause(ctx, true)
	return p != nil, err
}

// Sample exposes sampleLocked, which compares some pages of the database file with their expected checksums. A
// test passes it an outdated wal-index header, to simulate a database that shrinks during the check.
var Sample = (*Capture).sampleLocked
