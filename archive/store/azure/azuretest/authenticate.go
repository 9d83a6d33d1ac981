package azuretest

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
)

// newestVersion is the newest API version that the server supports. Like Azurite and regions that lag behind, it rejects
// the version that a recent SDK names.
const newestVersion = "2026-02-06"

// authenticate returns nil if the request is signed with the account key, or carries the expected shared access
// signature or bearer token. Otherwise, or if the API version is missing or too new, it returns the error response.
func authenticate(r *http.Request) *fault {
	wrong := &fault{403, "AuthenticationFailed",
		"Server failed to authenticate the request. Make sure the value of Authorization header is formed correctly including the signature."}
	if r.Header.Get("X-Ms-Version") == "" {
		return &fault{400, "MissingRequiredHeader", "An HTTP header that's mandatory for this request is not specified."}
	}
	if r.Header.Get("X-Ms-Version") > newestVersion {
		return &fault{400, "InvalidHeaderValue", "The value for one of the HTTP headers is not in the correct format."}
	}
	given := r.Header.Get("Authorization")
	token, bearer := strings.CutPrefix(given, "Bearer ")
	switch sas, _ := url.ParseQuery(SAS); {
	case bearer:
		if token != Token || r.TLS == nil {
			return &fault{401, "InvalidAuthenticationInfo", "Authentication information is not given in the correct format."}
		}
		return nil
	case given == "" && r.URL.Query().Has("sig"):
		for name := range sas {
			if r.URL.Query().Get(name) != sas.Get(name) {
				return wrong
			}
		}
		return nil
	case given == "":
		return &fault{401, "NoAuthenticationInformation",
			"Server failed to authenticate the request. Please refer to the information in the www-authenticate header."}
	}
	if at, err := http.ParseTime(r.Header.Get("X-Ms-Date")); err != nil || time.Since(at).Abs() > 15*time.Minute {
		return wrong
	}
	if given != "SharedKey "+Account+":"+sign(r) {
		return wrong
	}
	return nil
}

// sign computes a request's signature with the account key, as described in "Authorize with Shared Key" in
// the REST API documentation.
func sign(r *http.Request) string {
	length := ""
	if r.ContentLength > 0 {
		length = strconv.FormatInt(r.ContentLength, 10)
	}
	h := r.Header
	lines := []string{
		r.Method, h.Get("Content-Encoding"), h.Get("Content-Language"), length, h.Get("Content-Md5"), h.Get("Content-Type"),
		"",
		h.Get("If-Modified-Since"), h.Get("If-Match"), h.Get("If-None-Match"), h.Get("If-Unmodified-Since"), h.Get("Range"),
	}
	own := map[string]string{}
	for name, values := range h {
		if lower := strings.ToLower(name); strings.HasPrefix(lower, "x-ms-") {
			own[lower] = strings.Join(values, ",")
		}
	}
	for _, name := range slices.Sorted(maps.Keys(own)) {
		lines = append(lines, name+":"+own[name])
	}
	lines = append(lines, "/"+Account+r.URL.EscapedPath())
	q := r.URL.Query()
	for _, name := range slices.Sorted(maps.Keys(q)) {
		lines = append(lines, strings.ToLower(name)+":"+strings.Join(q[name], ","))
	}
	key, err := base64.StdEncoding.DecodeString(Key)
	if err != nil {
		panic(err)
	}
	sum := hmac.New(sha256.New, key)
	sum.Write([]byte(strings.Join(lines, "\n")))
	return base64.StdEncoding.EncodeToString(sum.Sum(nil))
}
