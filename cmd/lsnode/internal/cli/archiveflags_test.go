package cli

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/archive/archivetest"
	"github.com/lsnode/lsnode/archive/store/dir"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// If a command is given no archive URL as an argument, it uses the --archive destinations. It reads from the
// readable destination that has the newest state.
func TestArchiveWithoutURL(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "is slow")
	newer, w := buildArchive(t)
	older := t.TempDir()
	st, err := dir.New(older, nil)
	if err != nil {
		t.Fatal(err)
	}
	archivetest.Build(t, st, "app", "epoch 1\nsnapshot 1\nraw 2-3")
	// This destination is unreadable, because it is a regular file and not a directory.
	gone := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(gone, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	both := []string{"--archive", "file://" + older, "--archive", newer}
	config := filepath.Join(t.TempDir(), "lsnode.yml")
	if err := os.WriteFile(config, []byte("name: n1\narchive: ["+newer+", file://"+older+"]\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "out.db")
	restore := func(args ...string) []string { return append([]string{"restore", "-o", path, "--force"}, args...) }
	for _, tt := range []struct {
		name string
		args []string
		code int
		says string
	}{
		{"the newest", restore(append(both, "app")...), 0, "after transaction 9 "},
		{"as the node's configuration says", restore("app", "--config", config), 0, "after transaction 9 "},
		{"one is gone", restore("app", "--archive", "file://"+gone, "--archive", newer), 1,
			"lsnode restore app --archive " + newer + " --txid 9 -o " + path + " --force"},
		{"the command that uses the other", restore("app", "--archive", newer, "--txid", "9"), 0, "after transaction 9 "},
		{"one is gone, and the other has the transaction", restore("app", "--archive", "file://"+gone, "--archive", newer, "--txid", "9"), 0,
			"reading app from " + newer + " because another destination failed: file://" + gone},
		{"all are gone", restore("app", "--archive", "file://"+gone), 1, gone},
		{"several databases", restore(both...), 2, "specify one of: app, b"},
		{"a URL comes first", restore(append(both, "file://"+older+"/app")...), 0, "after transaction 3 "},
		{"mistyped name", restore(append(both, "ap")...), 1, "the archive contains: app, b"},
		{"mistyped name in a URL", restore(newer + "/ap"), 1, "the archive contains: app, b"},
		{"nothing is named", restore(), 2, "no archive specified"},
		{"list", append([]string{"archive", "list"}, both...), 0, "to 9 ("},
		{"check one", append([]string{"archive", "check", "b"}, both...), 0, "b: 1 object, "},
	} {
		t.Run(tt.name, func(t *testing.T) {
			got := call(t, nil, nil, tt.args...)
			if got.code != tt.code || !strings.Contains(got.out+got.err, tt.says) {
				t.Fatalf("exit %d, %s%s; want %d and %q", got.code, got.out, got.err, tt.code, tt.says)
			}
			if b, err := os.ReadFile(path); strings.HasPrefix(tt.says, "after transaction 9") && (err != nil || !bytes.Equal(b, w.At(2, 9))) {
				t.Errorf("not the database at 9: %v", err)
			}
		})
	}
}

// The error for an archive URL that contains a secret does not repeat the secret.
func TestURLErrorOmitsSecret(t *testing.T) {
	t.Parallel()
	const url = "s3://key:SESAME@bucket/app"
	out := filepath.Join(t.TempDir(), "out.db")
	for _, args := range [][]string{{url}, {"--archive", url, "app"}, {"--follow", url}} {
		var text strings.Builder
		a := &app{ctx: t.Context(), out: &text, err: &text, settings: &settings{}}
		code := a.main(append([]string{"restore", "-o", out}, args...))
		if got := text.String(); code != 2 || !strings.Contains(got, "credentials") || strings.Contains(got, "SESAME") {
			t.Errorf("%v: exit status %d: %s", args, code, got)
		}
	}
}
