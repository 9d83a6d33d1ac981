package capture

// Sample exposes the page sampling of Resume, so that tests can run it with an outdated header.
var Sample = (*Capture).sampleLocked
