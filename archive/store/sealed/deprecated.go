package sealed

// ErrUnfit is the former name of [ErrKeyMismatch].
//
// Deprecated: Use [ErrKeyMismatch].
var ErrUnfit = ErrKeyMismatch
