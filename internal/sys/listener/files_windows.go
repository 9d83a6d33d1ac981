package listener

// FileLimitShare returns a large constant, because Windows has no open file limit.
func FileLimitShare(uint64) int { return 1 << 20 }
