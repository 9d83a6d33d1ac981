package s3

import (
	"net/http"

	"github.com/lsnode/lsnode/archive/store"
)

// kindOf returns the billing category of a request, based on its method and query.
func kindOf(r *http.Request) store.Kind {
	q := r.URL.Query()
	switch r.Method {
	case http.MethodGet:
		if q.Has("list-type") || q.Has("prefix") {
			return store.KindList
		}
		return store.KindGet
	case http.MethodHead:
		return store.KindHead
	case http.MethodDelete:
		if !q.Has("uploadId") {
			return store.KindDelete
		}
	case http.MethodPost:
		if q.Has("delete") {
			return store.KindDelete
		}
	}
	return store.KindPut
}
