package restore

// ErrUnread is the former name of [ErrReadFailed].
//
// Deprecated: Use [ErrReadFailed].
var ErrUnread = ErrReadFailed
