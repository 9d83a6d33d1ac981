package s3_test

import (
	"context"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// setFileEnv sets an environment variable to the path of a new file.
func setFileEnv(t *testing.T, name string, content []byte) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv(name, path)
}

// keylessBucket removes the keys from the environment, and returns the URL of a server that always responds with status.
func keylessBucket(t *testing.T, status int) string {
	for _, name := range []string{"AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_WEB_IDENTITY_TOKEN_FILE",
		"AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "AWS_CONTAINER_CREDENTIALS_FULL_URI", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"} {
		t.Setenv(name, "")
	}
	bucket := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) }))
	t.Cleanup(bucket.Close)
	return bucket.URL
}

const (
	containerKeys = `{"AccessKeyId":"k","SecretAccessKey":"s"}`
	roleKeys      = `<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials>
		<AccessKeyId>k</AccessKeyId><SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken>
		<Expiration>2100-01-01T00:00:00Z</Expiration>
		</Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>`
)

func TestUnansweredRequestForCredentialsIsRepeated(t *testing.T) {
	testenv.Extended(t, "is slow")
	for name, c := range map[string]struct {
		keys        string
		sendsHeader bool
	}{
		"web identity":               {roleKeys, false},
		"web identity, stalled body": {roleKeys, true},
		"container":                  {containerKeys, false},
	} {
		t.Run(name, func(t *testing.T) {
			o := options(keylessBucket(t, http.StatusNoContent))
			o.Timeout = time.Second
			var calls atomic.Int32
			tokens := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				if calls.Add(1) > 1 {
					fmt.Fprint(w, c.keys)
					return
				}
				if c.sendsHeader {
					_ = http.NewResponseController(w).Flush()
				}
				<-t.Context().Done()
			}))
			t.Cleanup(tokens.Close)
			if c.keys == containerKeys {
				tokens.Start()
				t.Setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", tokens.URL)
			} else {
				tokens.StartTLS()
				setFileEnv(t, "AWS_CA_BUNDLE", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: tokens.Certificate().Raw}))
				setFileEnv(t, "AWS_WEB_IDENTITY_TOKEN_FILE", []byte("identity"))
				t.Setenv("AWS_ROLE_ARN", "arn:aws:iam::123456789012:role/backup")
				t.Setenv("AWS_ENDPOINT_URL_STS", tokens.URL)
			}
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
			defer cancel()
			if err := open(t, o).Delete(ctx, "x"); err != nil {
				t.Errorf("Delete() = %v after %d requests for credentials, want success", err, calls.Load())
			}
		})
	}
}

func TestLimitOfRenewalsSparesSlowDownloads(t *testing.T) {
	testenv.Extended(t, "is slow")
	const size = 12
	bucket := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Length", fmt.Sprint(size))
		for range size {
			time.Sleep(100 * time.Millisecond)
			fmt.Fprint(w, "x")
			_ = http.NewResponseController(w).Flush()
		}
	}))
	defer bucket.Close()
	o := options(bucket.URL)
	o.Timeout = 2 * time.Second
	o.Attempts = 1
	r, _, err := open(t, o).Get(t.Context(), "x", 0, -1)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	if got, err := io.ReadAll(r); len(got) != size {
		t.Errorf("read %d bytes (%v), want %d", len(got), err, size)
	}
}

func TestCanceledRequestDoesNotWaitForAnotherRenewal(t *testing.T) {
	o := options(keylessBucket(t, http.StatusForbidden))
	o.Timeout = time.Hour
	var calls atomic.Int32
	tokens := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if calls.Add(1) > 1 {
			<-t.Context().Done()
		}
		fmt.Fprint(w, containerKeys)
	}))
	t.Cleanup(tokens.Close)
	t.Setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", tokens.URL)
	s := open(t, o)
	go s.Delete(t.Context(), "x")
	testenv.Eventually(t, "a renewal", func() bool { return calls.Load() > 1 })
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	var failed atomic.Bool
	go func() { failed.Store(s.Delete(ctx, "y") != nil) }()
	testenv.Eventually(t, "the end of the canceled request", failed.Load)
}

func TestCredentialsFileAppearsLater(t *testing.T) {
	file := filepath.Join(t.TempDir(), "credentials")
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", file)
	s := open(t, options(keylessBucket(t, http.StatusNoContent)))
	if err := s.Delete(t.Context(), "x"); !errors.Is(err, store.ErrDenied) {
		t.Fatalf("Delete() without the file = %v, want %v", err, store.ErrDenied)
	}
	if err := os.WriteFile(file, []byte("[default]\naws_access_key_id = k\naws_secret_access_key = s\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	testenv.Eventually(t, "a request with the file's keys", func() bool { return s.Delete(t.Context(), "x") == nil })
}
