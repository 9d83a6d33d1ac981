package s3

import (
	"errors"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/archive/store"
)

// If the endpoint's host name includes the bucket, the listing error suggests the correct endpoint.
func TestEndpointWithBucket(t *testing.T) {
	for endpoint, want := range map[string]string{
		"https://backup.example.com": "(use https://example.com instead): ",
		"https://example.com":        "",
	} {
		s := &Store{options: Options{Bucket: "backup", Endpoint: endpoint}}
		err := s.explainListError(store.ErrNotFound)
		if !errors.Is(err, store.ErrNotFound) || (want == "") != (err == store.ErrNotFound) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", endpoint, err)
		}
	}
}
