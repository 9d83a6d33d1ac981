package s3

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/lsnode/lsnode/archive/store"
)

// refusing is an HTTP client that responds with status 403 and an error code, without using the network.
type refusing string

func (code refusing) Do(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	if r.Method == http.MethodHead {
		w.WriteHeader(http.StatusForbidden)
	} else {
		reject(w, http.StatusForbidden, string(code))
	}
	return w.Result(), nil
}

func TestRefusedPathStyleGetsHint(t *testing.T) {
	const tigris, other = "https://t3.storage.dev", "https://store.test"
	for name, c := range map[string]struct {
		endpoint, env, code string
		pathStyle, head     bool
		hint                string // the endpoint in the hint
	}{
		"by code":                 {endpoint: other, pathStyle: true, code: "SecondLevelDomainForbidden", hint: other},
		"by domain":               {endpoint: tigris, pathStyle: true, code: "AccessDenied", hint: tigris},
		"without a code":          {endpoint: tigris, pathStyle: true, head: true, hint: tigris},
		"from the environment":    {env: tigris, code: "AccessDenied", hint: tigris},
		"already in the host":     {endpoint: tigris, code: "AccessDenied"},
		"wrong key":               {endpoint: tigris, pathStyle: true, code: "SignatureDoesNotMatch"},
		"denied by another store": {endpoint: other, pathStyle: true, code: "AccessDenied"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv("AWS_ENDPOINT_URL_S3", c.env)
			s, err := New(t.Context(), Options{Bucket: "bucket", Endpoint: c.endpoint, PathStyle: c.pathStyle})
			if err != nil {
				t.Fatal(err)
			}
			s.client = s3.New(s.client.Options(), func(o *s3.Options) { o.HTTPClient = refusing(c.code) })
			if c.head {
				_, err = s.Stat(t.Context(), "key")
			} else {
				_, _, err = s.Get(t.Context(), "key", 0, -1)
			}
			if !errors.Is(err, store.ErrDenied) || strings.Contains(err.Error(), "path-style") != (c.hint != "") ||
				c.hint != "" && !strings.Contains(err.Error(), "endpoint="+c.hint+"&path-style=false") {
				t.Error(err)
			}
		})
	}
}
