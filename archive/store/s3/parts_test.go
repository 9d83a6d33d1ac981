package s3_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/store"
)

// The cleanup of incomplete multipart uploads aborts only old uploads whose keys Options.Own accepts,
// because other applications may share the bucket.
func TestForeignUploadsStay(t *testing.T) {
	var mu sync.Mutex
	var aborted []string
	prefix := ""
	fake := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		q := r.URL.Query()
		switch {
		case r.Method == http.MethodGet && q.Has("uploads"):
			fmt.Fprint(w, "<ListMultipartUploadsResult><IsTruncated>false</IsTruncated>")
			for key, age := range map[string]time.Duration{"own-old": 48 * time.Hour, "own-new": time.Hour, "video.mp4": 48 * time.Hour} {
				fmt.Fprintf(w, "<Upload><Key>%s/%s</Key><UploadId>%s</UploadId><Initiated>%s</Initiated></Upload>", prefix, key, key, time.Now().Add(-age).UTC().Format(time.RFC3339))
			}
			fmt.Fprint(w, "</ListMultipartUploadsResult>")
		case r.Method == http.MethodDelete:
			mu.Lock()
			defer mu.Unlock()
			aborted = append(aborted, q.Get("uploadId"))
		default:
			w.WriteHeader(http.StatusForbidden)
		}
	}))
	defer fake.Close()
	o := options(fake.URL)
	prefix, o.Own = o.Prefix, func(key string) bool { return strings.HasPrefix(key, "own-") }
	if err := open(t, o).Put(t.Context(), "own-large", store.Bytes(body(6<<20)), nil); err == nil {
		t.Error("put: no error")
	}
	mu.Lock()
	defer mu.Unlock()
	if !slices.Equal(aborted, []string{"own-old"}) {
		t.Errorf("aborted: %v", aborted)
	}
}
