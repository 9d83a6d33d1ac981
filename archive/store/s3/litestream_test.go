package s3_test

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/archive/store"
)

func TestDenialMentionsAnUnusedLitestreamKey(t *testing.T) {
	denying := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "<Error><Code>AccessDenied</Code></Error>", http.StatusForbidden)
	}))
	defer denying.Close()
	for _, c := range []struct {
		name, aws, litestream string
		wantMentions          int
	}{
		{"no key", "", "", 0},
		{"only Litestream's key", "", "SESAME", 1},
		{"another key", "uploads", "SESAME", 1},
		{"the same key", "SESAME", "SESAME", 0},
		{"only Amazon's key", "SESAME", "", 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			for _, name := range []string{"ACCESS_KEY_ID", "SECRET_ACCESS_KEY"} {
				t.Setenv("AWS_"+name, c.aws)
				t.Setenv("LITESTREAM_"+name, c.litestream)
			}
			_, err := open(t, options(denying.URL)).Stat(t.Context(), "x")
			if !errors.Is(err, store.ErrDenied) {
				t.Fatalf("Stat() = %v, want %v", err, store.ErrDenied)
			}
			if got := strings.Count(err.Error(), "LITESTREAM_ACCESS_KEY_ID"); got != c.wantMentions {
				t.Errorf("the variable is mentioned %d times, want %d: %v", got, c.wantMentions, err)
			}
			if strings.Contains(err.Error(), "SESAME") {
				t.Errorf("the error reveals the key: %v", err)
			}
		})
	}
}
