package capture

// Sample compares some pages of the database file with their expected checksums, as Resume does. It is exported
// so that tests can pass an outdated wal-index header.
var Sample = (*Capture).sampleLocked
