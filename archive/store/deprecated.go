package store

// ErrAway is the former name of [ErrNotMounted].
//
// Deprecated: Use [ErrNotMounted].
var ErrAway = ErrNotMounted
