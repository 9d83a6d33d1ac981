//go:build linux && cgo

package cli

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/archivetest"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/dir"
	"github.com/lsnode/lsnode/testcluster/s3server"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

const (
	snapshot03 = "generations/3f9a1c0be27d4856/snapshots/00000000.snapshot.lz4"
	wal03      = "generations/3f9a1c0be27d4856/wal/00000000_00000000.wal.lz4"
)

// writeObjectAt creates an object below a file:// URL, with the given modification time.
func writeObjectAt(t *testing.T, url, key string, modified time.Time) {
	path := filepath.Join(strings.TrimPrefix(url, "file://"), key)
	testenv.Must(t, os.MkdirAll(filepath.Dir(path), 0o755))
	testenv.Must(t, os.Chtimes(writeFile(t, path, "x"), modified, modified))
}

// wantRestore checks the exit status of "lsnode restore", and that its messages contain a text. With "", it wants none.
func wantRestore(t *testing.T, code int, message string, args ...string) {
	t.Helper()
	got := call(t, nil, nil, append([]string{"restore", "-o", filepath.Join(t.TempDir(), "out.db")}, args...)...)
	if got.code != code {
		t.Errorf("restore %v: exit status %d, want %d: %s", args, got.code, code, got.err)
	}
	unwanted := message == "" && got.err != ""
	if unwanted || !strings.Contains(got.err, message) {
		t.Errorf("restore %v printed %q, want %q", args, got.err, message)
	}
}

func TestRestoreExplainsLitestream03Replica(t *testing.T) {
	url := "file://" + t.TempDir()
	writeObjectAt(t, url, snapshot03, time.Now())
	for _, args := range [][]string{{url}, {url, "--follow"}, {"--archive", url}, {"app", "--archive", url}} {
		wantRestore(t, 1, "Litestream 0.3, which lsnode cannot read; restore it with", args...)
	}
}

func TestLitestream03BesideAnArchiveOnlyWarns(t *testing.T) {
	url, _ := buildArchive(t)
	writeObjectAt(t, url, snapshot03, time.Now())
	warning := "warning: " + url + " also holds a replica of Litestream 0.3"
	wantRestore(t, 0, warning, url+"/app")
	wantRestore(t, 0, warning, "app", "--archive", url)
	if got := call(t, nil, nil, "archive", "check", url); got.code != 0 {
		t.Errorf("archive check: exit status %d, want 0: %s%s", got.code, got.out, got.err)
	}
}

func TestRestoreRejectsReplicaThatLitestream03Superseded(t *testing.T) {
	st, err := dir.New(t.TempDir(), nil)
	testenv.Must(t, err)
	archivetest.New(t, st, "", archivetest.Options{Litestream: true}, "raw 1-1 2-17")
	url := st.URL()
	writeObjectAt(t, url, snapshot03, archivetest.Time(16))
	wantRestore(t, 0, "", url)

	writeObjectAt(t, url, wal03, archivetest.Time(18))
	wantRestore(t, 1, "--txid 17", url)
	wantRestore(t, 1, "--txid 17", url, "--follow")
	wantRestore(t, 0, "warning: the newest backup", url, "--txid", "17")
	wantRestore(t, 0, "warning: the newest backup", url, "--timestamp", archivetest.Time(17).Format(time.RFC3339))
}

func TestRestoreOfAReplicaWarnsOfAnArchiveAtItsPrefix(t *testing.T) {
	st, err := dir.New(t.TempDir(), nil)
	testenv.Must(t, err)
	archivetest.New(t, st, "", archivetest.Options{Litestream: true}, "raw 1-1")
	wantRestore(t, 0, "", st.URL())

	archivetest.Build(t, st, "app", "epoch 1\nsnapshot 1\nraw 2-3")
	writeObjectAt(t, st.URL(), "cluster.json", time.Now())
	wantRestore(t, 0, "append one of these names to the URL's path: app\n", st.URL())
	wantRestore(t, 0, "", st.URL()+"/app")
}

// serveReplica serves a Litestream replica below a prefix of an S3 bucket, and denies access to keys that do not start
// with allowed. It returns the query of the bucket's URL. The real test server can store no key that starts with a slash.
func serveReplica(t *testing.T, prefix, allowed string) string {
	for _, pair := range s3server.Env() {
		name, value, _ := strings.Cut(pair, "=")
		t.Setenv(name, value)
	}
	st := store.NewMemory(nil)
	archivetest.New(t, st, "", archivetest.Options{Litestream: true}, "raw 1-1")
	body, object, err := st.Get(t.Context(), st.Keys()[0], 0, -1)
	testenv.Must(t, err)
	content, err := io.ReadAll(body)
	testenv.Must(t, err)
	key := prefix + object.Key
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		query := r.URL.Query()
		requested := strings.TrimPrefix(r.URL.Path, "/bucket/")
		if query.Has("list-type") {
			requested = query.Get("prefix")
		}
		switch {
		case !strings.HasPrefix(requested, allowed):
			http.Error(w, "<Error><Code>AccessDenied</Code></Error>", http.StatusForbidden)
		case query.Has("list-type"):
			rest, matches := strings.CutPrefix(key, requested)
			entry := ""
			if folder, _, nested := strings.Cut(rest, "/"); matches && nested && query.Has("delimiter") {
				entry = fmt.Sprintf("<CommonPrefixes><Prefix>%s%s/</Prefix></CommonPrefixes>", requested, folder)
			} else if matches {
				entry = fmt.Sprintf("<Contents><Key>%s</Key><Size>%d</Size></Contents>", key, len(content))
			}
			fmt.Fprintf(w, "<ListBucketResult><Name>bucket</Name>%s</ListBucketResult>", entry)
		case requested == key:
			w.Header().Set("ETag", `"1"`)
			http.ServeContent(w, r, "", object.Modified, bytes.NewReader(content))
		default:
			http.NotFound(w, r)
		}
	}))
	t.Cleanup(server.Close)
	return "?endpoint=" + server.URL
}

func TestKeyForOnePrefixSufficesOnlyForLitestream(t *testing.T) {
	query := serveReplica(t, "data/app.db/", "data/app")
	wantRestore(t, 0, "", "s3://bucket/data/app.db"+query)
	// The archive voter's log, which the key cannot list, may hold this database.
	wantRestore(t, 1, "denies access", "s3://bucket/data/app"+query)
}

func TestRestoreMentionsALeadingSlashWhereItApplies(t *testing.T) {
	query := serveReplica(t, "/data/app.db/", "")
	wantRestore(t, 1, "found nothing without the prefix's leading slash", "s3://bucket//data/app.db"+query)
	wantRestore(t, 1, "start with a slash", "s3://bucket/data/app.db"+query)

	query = serveReplica(t, "/data/app.db/", "/data/app.db/")
	wantRestore(t, 1, "start with a slash", "s3://bucket//data/app.db"+query)

	query = serveReplica(t, "data/app.db/", "")
	wantRestore(t, 0, "", "s3://bucket//data/app.db"+query)
	wantRestore(t, 1, "or a Litestream replica\n", "s3://bucket/data/other.db"+query)
}
