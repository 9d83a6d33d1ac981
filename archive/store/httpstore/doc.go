// Package httpstore contains the code shared by the HTTP-based stores.
//
//	SDK: signs, retries ─▶ Client: counts requests, aborts stalled ones ─▶ net/http
//	Get ─▶ Reader: resumes an interrupted download
//
// It knows nothing of the protocols above HTTP, which packages s3 and azure implement.
package httpstore
