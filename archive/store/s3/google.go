package s3

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
)

// google adapts requests to Google Cloud Storage, which ignores If-None-Match and If-Match on writes. Its
// conditions use the object's generation instead, a number that increases with every write:
//
//	If-None-Match: *   ─▶ x-goog-if-generation-match: 0
//	If-Match: VERSION  ─▶ x-goog-if-generation-match: VERSION
//	ETag: VERSION      ◀─ x-goog-generation: VERSION
//
// A request cannot combine x-goog-if-generation-match with x-amz-… headers. A conditional write therefore
// renames those headers to x-goog-… and uses Google's signature scheme. Completing a multipart upload cannot be
// conditional, so every object is uploaded in a single request, which Google allows up to its maximum object
// size. See "Request preconditions" and "Signatures" in the Cloud Storage documentation.
type google struct {
	detected atomic.Bool // set once the server is identified as Google's
}

// detectEndpoint recognizes Google Cloud Storage by a host name in googleapis.com. This matters because Google
// uses its own headers for conditional writes.
//
// Behind a custom host name, Google is recognized only from its first response. Callers must therefore send a
// read before their first conditional write.
func (g *google) detectEndpoint(endpoint string) {
	if u, err := url.Parse(endpoint); err == nil &&
		(u.Hostname() == "googleapis.com" || strings.HasSuffix(u.Hostname(), ".googleapis.com")) {
		g.detected.Store(true)
	}
}

const (
	amazonPrefix     = "X-Amz-"
	googlePrefix     = "X-Goog-"
	googleGeneration = "X-Goog-Generation"
	googleCondition  = "X-Goog-If-Generation-Match"
	googleAlgorithm  = "GOOG4-HMAC-SHA256"
)

// translateResponse detects a response from Google and rewrites its headers to their S3 equivalents.
func (g *google) translateResponse(h http.Header) {
	if h.Get(googleGeneration) == "" && h.Get("X-Guploader-Uploadid") == "" {
		return
	}
	g.detected.Store(true)
	if generation := h.Get(googleGeneration); generation != "" {
		h.Set("Etag", generation)
	}
	renameHeaders(h, googlePrefix+"Meta-", amazonPrefix+"Meta-")
}

// renameHeaders replaces one prefix with another in all header names.
func renameHeaders(h http.Header, from, to string) {
	for _, name := range slices.Collect(maps.Keys(h)) {
		if rest, ok := strings.CutPrefix(name, from); ok {
			h[to+rest] = h[name]
			delete(h, name)
		}
	}
}

// sign converts r to Google's headers and signs it, if r is a conditional write to Google Cloud Storage. It
// reports whether it did so.
func (g *google) sign(r *http.Request, keys aws.Credentials, payloadHash, region string, at time.Time) bool {
	condition := strings.Trim(r.Header.Get("If-Match"), `"`)
	if r.Header.Get("If-None-Match") == anyETag {
		condition = "0"
	}
	if !g.detected.Load() || r.Method != http.MethodPut || condition == "" {
		return false
	}
	h := r.Header
	h.Del("If-Match")
	h.Del("If-None-Match")
	renameHeaders(h, amazonPrefix, googlePrefix)
	h.Set(googleCondition, condition)
	h.Set(googlePrefix+"Content-Sha256", payloadHash)
	h.Set(googlePrefix+"Date", at.UTC().Format("20060102T150405Z"))
	signGoogle(r, keys, payloadHash, region)
	return true
}

// signGoogle signs a request with Google's signature scheme. Of the headers, the signature covers Host,
// Content-… and x-goog-….
func signGoogle(r *http.Request, keys aws.Credentials, payloadHash, region string) {
	signed := map[string]string{"host": cmp.Or(r.Host, r.URL.Host)}
	for name, values := range r.Header {
		if strings.HasPrefix(name, googlePrefix) || strings.HasPrefix(name, "Content-") {
			signed[strings.ToLower(name)] = strings.Join(values, ",")
		}
	}
	names := slices.Sorted(maps.Keys(signed))
	var headers strings.Builder
	for _, name := range names {
		headers.WriteString(name + ":" + strings.TrimSpace(signed[name]) + "\n")
	}
	request := strings.Join([]string{r.Method, r.URL.EscapedPath(), r.URL.Query().Encode(), headers.String(),
		strings.Join(names, ";"), payloadHash}, "\n")

	date := r.Header.Get(googlePrefix + "Date")
	scope := []string{date[:8], region, "storage", "goog4_request"}
	key := []byte("GOOG4" + keys.SecretAccessKey)
	for _, part := range scope {
		key = hmacSHA256(key, part)
	}
	sum := sha256.Sum256([]byte(request))
	text := strings.Join([]string{googleAlgorithm, date, strings.Join(scope, "/"), hex.EncodeToString(sum[:])}, "\n")
	r.Header.Set("Authorization", googleAlgorithm+" Credential="+keys.AccessKeyID+"/"+strings.Join(scope, "/")+
		", SignedHeaders="+strings.Join(names, ";")+", Signature="+hex.EncodeToString(hmacSHA256(key, text)))
}

func hmacSHA256(key []byte, text string) []byte {
	h := hmac.New(sha256.New, key)
	h.Write([]byte(text)) // writing to a hash never fails
	return h.Sum(nil)
}
