package s3

import (
	"strings"
	"sync/atomic"
)

// etags tracks whether the server expects the ETag in If-Match with or without quotes. HTTP requires
// quotes, but Ceph and its derivatives treat a quoted ETag as a mismatch. The first successful replacement
// shows which form works.
//
// Until then, a rejection may be due to the quotes, so Replace retries without them. It first checks that
// the object still has the expected version, because a server that cannot parse an unquoted ETag might
// ignore the condition and overwrite the object.
type etags struct{ form atomic.Int32 }

const (
	etagsUnknown int32 = iota
	etagsQuoted
	etagsBare
)

func unquote(etag string) string { return strings.Trim(etag, `"`) }

// format returns etag without its quotes if the server is known to need that. Otherwise it returns etag
// unchanged.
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
