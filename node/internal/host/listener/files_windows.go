package listener

// FileLimitShare returns a large constant, because Windows has no open file limit.
func OfFiles(uint64) int { return 1 << 20 }
