package capture

// Sample compares a sample of pages with the checksum table, as Resume does. It is exported so that tests
// can pass an outdated wal-index header.
var Sample = (*Capture).sampleLocked
