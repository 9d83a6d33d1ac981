package s3

import "testing"

func TestGoogleEndpoint(t *testing.T) {
	for endpoint, want := range map[string]bool{
		"https://storage.googleapis.com":                  true,
		"https://storage.europe-west3.rep.googleapis.com": true,
		"https://storage.googleapis.com.example.org":      false,
		"http://127.0.0.1:9000/googleapis.com":            false,
		"":                                                false,
	} {
		var g google
		if g.detectEndpoint(endpoint); g.detected.Load() != want {
			t.Errorf("%q: %t", endpoint, !want)
		}
	}
}
