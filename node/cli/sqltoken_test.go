package cli

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/lsnode/lsnode/node/api"
)

// If the token in the data directory is rotated while the shell waits for input, the shell uses the new
// token to keep its transaction open.
func TestShellFollowsRotation(t *testing.T) {
	tokens := make(chan string, 8)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		tokens <- r.Header.Get("Authorization")
		fmt.Fprint(w, `{"baton":"t.n1.x","results":[{}]}`)
	}))
	defer server.Close()
	c := &sqlCmd{localFlags: localFlags{DataDir: t.TempDir(), HTTP: server.Listener.Addr().String()}, DB: "app"}
	setToken := func(token string) {
		path := filepath.Join(c.DataDir, api.TokenFile)
		if err := os.WriteFile(path+".new", []byte(token), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Rename(path+".new", path); err != nil {
			t.Fatal(err)
		}
	}
	setToken("old")
	client, err := c.adminClient()
	if err != nil {
		t.Fatal(err)
	}
	s := &sqlSession{sqlCmd: c, app: &app{ctx: t.Context(), out: io.Discard, err: io.Discard}, client: client}
	if err := s.run("BEGIN"); err != nil {
		t.Fatal(err)
	}
	<-tokens
	setToken("new")
	err = s.readLoop(func() (string, error) {
		select {
		case got := <-tokens:
			if got != "Bearer new" {
				t.Errorf("the transaction was continued with %q", got)
			}
		case <-time.After(20 * time.Second):
			t.Error("the transaction was not continued")
		}
		return "", io.EOF
	}, func(string) {})
	if err != nil {
		t.Error(err)
	}
}
