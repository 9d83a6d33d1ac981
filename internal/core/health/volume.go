package health

// AwaitsVolume appears in the error of a database whose volume is not mounted.
const AwaitsVolume = "waiting for its volume"
