package cli

import (
	"context"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lsnode/lsnode/node/api"
)

// A token from "token new --for-changes" works with "lsnode changes". Removing the token from the node's
// token file ends its stream, even if the file is then empty.
func TestChangesToken(t *testing.T) {
	t.Parallel()
	h := host{dir: t.TempDir()}
	db, dataDir := filepath.Join(h.dir, "app.db"), filepath.Join(h.dir, "data")
	if out, err := sqlite(t, db, "CREATE TABLE notes(v); INSERT INTO notes VALUES('hi')"); err != nil {
		t.Fatal(out, err)
	}
	tokens := writeFile(t, filepath.Join(h.dir, "tokens"), "# a last line without a newline")
	created := call(t, nil, nil, "token", "new", "--for-changes", "app", "-o", tokens)
	if created.code != 0 {
		t.Fatal(created.err)
	}
	process, _ := startProgram(t, "run", "--name", "n1", "--data-dir", dataDir, "--db", "app="+db, "--changes", "app",
		"--listen", "127.0.0.1:0", "--http", "127.0.0.1:0", "--http-sql-token-file", tokens)
	client := &api.Client{Token: strings.TrimSpace(created.out)}
	await(t, "start the change log", func(ctx context.Context) (err error) {
		if client.Address, err = readAddress(dataDir); err != nil {
			return err
		}
		st, err := client.Status(ctx)
		if err == nil && (len(st.Databases) == 0 || st.Databases[0].Changes == nil) {
			err = errors.New("no change log")
		}
		return err
	})
	own := writeFile(t, filepath.Join(h.dir, "indexer.token"), created.out)
	expectStream(t, h, "changes app --from start --http "+client.Address+" --http-token-file "+own, "notes 1: v=hi")

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	remove := func(api.Change) error {
		return errors.Join(os.Truncate(tokens, 0), process.Process.Signal(syscall.SIGHUP))
	}
	if err := client.Changes(ctx, "app", "", nil, remove); ctx.Err() != nil {
		t.Fatalf("the stream outlived its token: %v", err)
	}
	err := client.Changes(ctx, "app", "", nil, remove)
	if refusal, ok := errors.AsType[*api.Error](err); !ok || refusal.Code != http.StatusUnauthorized {
		t.Errorf("follow changes with the removed token: %v", err)
	}
}
