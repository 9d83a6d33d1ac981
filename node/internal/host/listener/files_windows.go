package listener

// OfFiles returns how many connections are a share of the files that the process may have open: Windows
// has no such limit.
func OfFiles(uint64) int { return 1 << 20 }
