package capture

// Sample exposes sampleLocked, which compares some pages of the database file with their expected checksums. A
// test passes it an outdated wal-index header, to simulate a database that shrinks during the check.
var Sample = (*Capture).sampleLocked
