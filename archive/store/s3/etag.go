package s3

import (
	"strings"
	"sync/atomic"
)

// The etags type tracks whether the server expects the ETag in If-Match with or without quotes. HTTP requires
// quotes, but Ceph rejects them. [Store.Replace] tries both forms until one has succeeded.
//
// A server that cannot parse an unquoted ETag might write unconditionally. So before trying an unquoted ETag,
// Store.Replace reads the object's version and checks it on the client.
type etags struct{ form atomic.Int32 }

const (
	etagsUnknown int32 = iota
	etagsQuoted
	etagsBare
)

func unquote(etag string) string { return strings.Trim(etag, `"`) }

// The format method prepares an ETag for the If-Match header. It removes the quotes if this server is known to
// reject them.
func (e *etags) format(etag string) string {
	if e.form.Load() == etagsBare {
		return unquote(etag)
	}
	return etag
}

// mayNeedUnquoting reports whether the server may have rejected etag only because of its quotes.
func (e *etags) mayNeedUnquoting(etag string) bool {
	return e.form.Load() == etagsUnknown && unquote(etag) != etag
}

// setForm records whether the server accepts quoted or unquoted ETags. Only the first call has an effect.
func (e *etags) setForm(form int32) { e.form.CompareAndSwap(etagsUnknown, form) }
