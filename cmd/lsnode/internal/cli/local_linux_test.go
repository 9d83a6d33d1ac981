package cli

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestRootSendsNoLinkedFileAsToken(t *testing.T) {
	t.Parallel()
	if os.Geteuid() != 0 {
		testenv.Missing(t, testenv.Root, "only root is restricted")
	}
	const secret = "only-root-may-read-this"
	dir, private := t.TempDir(), writeFile(t, filepath.Join(t.TempDir(), "private"), secret)
	tokenFile := filepath.Join(dir, api.TokenFile)
	var received output
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = received.Write([]byte(r.Header.Get("Authorization") + "\n"))
		// The client rereads the token after this response.
		if err := errors.Join(os.Remove(tokenFile), os.Symlink(private, tokenFile)); err != nil {
			t.Error(err)
		}
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(http.StatusUnauthorized)
		_, _ = w.Write([]byte(`{"error": "wrong token"}`))
	}))
	defer server.Close()
	writeFile(t, tokenFile, "own-token")
	testenv.Must(t, api.WriteEndpoint(dir, api.Endpoint{Address: server.Listener.Addr().String(), Closed: true}))
	testenv.Must(t, os.Chown(dir, 65534, -1))

	expectRefusal := func(args ...string) {
		t.Helper()
		got := call(t, nil, nil, append(args, "--data-dir", dir)...)
		if got.code != 1 || !strings.Contains(got.err, "root does not read it") || strings.Contains(received.String(), secret) {
			t.Fatalf("%q: %+v; the server has received %q", args, got, &received)
		}
	}
	expectRefusal("pause") // the link appears during the request
	if !strings.Contains(received.String(), "own-token") {
		t.Errorf("root's regular file was not used; the server has received %q", &received)
	}
	expectRefusal("pause")
	expectRefusal("status")

	if call(t, nil, nil, "pause", "--data-dir", dir, "--token-file", tokenFile); !strings.Contains(received.String(), secret) {
		t.Errorf("--token-file was not used; the server has received %q", &received)
	}

	address, moved := filepath.Join(dir, "http.json"), filepath.Join(t.TempDir(), "http.json")
	testenv.Must(t, errors.Join(os.Rename(address, moved), os.Symlink(moved, address)))
	if got := call(t, nil, nil, "status", "--data-dir", dir); !strings.Contains(got.err, "http.json: it is a special file, or a link") {
		t.Errorf("with a linked address: %+v", got)
	}
}
