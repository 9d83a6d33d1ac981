package s3_test

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/testcluster/s3server"
)

// Concurrent requests succeed after the credentials file is updated while the store is open.
func TestCredentialsRenewed(t *testing.T) {
	file := filepath.Join(t.TempDir(), "credentials")
	write := func(key, secret string) {
		text := fmt.Sprintf("[default]\naws_access_key_id = %s\naws_secret_access_key = %s\n", key, secret)
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("AWS_ACCESS_KEY_ID", "")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "")
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", file)
	// The outdated credentials have either a different access key ID, or the right ID with an old secret.
	for _, old := range []string{"former", s3server.AccessKey} {
		write(old, "formersecret")
		s := open(t, options(serverEndpoint(t)))
		write(s3server.AccessKey, s3server.SecretKey)
		var g errgroup.Group
		for i := range 4 {
			g.Go(func() error { return s.Put(t.Context(), fmt.Sprint(i), store.Bytes(body(10)), nil) })
		}
		if err := g.Wait(); err != nil {
			t.Errorf("put after key %s: %v", old, err)
		}
		if _, err := s.Stat(t.Context(), "0"); err != nil {
			t.Errorf("stat after key %s: %v", old, err)
		}
	}
}

// A denied operation is retried only once, even if the configured credential_process returns new
// credentials every time it runs.
func TestRoleMayNot(t *testing.T) {
	requests := 0
	fake := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		requests++ // No lock is needed, because the requests are sequential.
		refuse(t, w, http.StatusForbidden, "AccessDenied")
	}))
	defer fake.Close()
	file := filepath.Join(t.TempDir(), "config")
	text := "[default]\ncredential_process = " + `echo "{\"Version\":1,\"AccessKeyId\":\"$(date +%N)\",\"SecretAccessKey\":\"s\"}"` + "\n"
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("AWS_ACCESS_KEY_ID", "")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "")
	t.Setenv("AWS_CONFIG_FILE", file)
	if err := open(t, options(fake.URL)).Delete(t.Context(), "x"); !errors.Is(err, store.ErrDenied) || requests != 2 {
		t.Errorf("%d requests, %v", requests, err)
	}
}
