package rows

// ErrAnew is the former name of [ErrReplaced].
//
// Deprecated: Use [ErrReplaced].
var ErrAnew = ErrReplaced

// Keeps is the former name of [IsShadowTable].
//
// Deprecated: Use [IsShadowTable].
func Keeps(virtual, sql, table string) bool { return IsShadowTable(virtual, sql, table) }
