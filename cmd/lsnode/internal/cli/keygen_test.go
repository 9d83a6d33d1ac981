package cli

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/archive/archivetest"
	"github.com/lsnode/lsnode/archive/store/dir"
	"github.com/lsnode/lsnode/archive/store/sealed"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// Reading an encrypted database from an archive requires a matching key. Restoring an unencrypted one with
// a key succeeds with a warning.
func TestEncryptedArchiveCommands(t *testing.T) {
	testenv.Extended(t, "is slow")
	top := t.TempDir()
	key, other, path := filepath.Join(top, "key"), filepath.Join(top, "other"), filepath.Join(top, "out.db")
	made := call(t, nil, nil, "archive", "keygen", "-o", key)
	again := call(t, nil, nil, "archive", "keygen", "-o", key)
	if made.code != 0 || !strings.HasPrefix(made.out, "age1") || again.out != made.out || !strings.Contains(again.err, "was kept") {
		t.Fatalf("%+v, then %+v", made, again)
	}
	if info, err := os.Stat(key); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("%v, %v", info, err)
	}
	call(t, nil, nil, "archive", "keygen", "-o", other)
	keys, err := sealed.LoadKeys([]string{strings.TrimSpace(made.out)}, []string{key})
	if err != nil {
		t.Fatal(err)
	}
	st, err := dir.New(filepath.Join(top, "archive"), nil)
	if err != nil {
		t.Fatal(err)
	}
	archivetest.Build(t, st, "app", "epoch 1\nsnapshot 1\nraw 2-3")
	w := archivetest.Build(t, sealed.New(st, keys), "more", "epoch 1\nsnapshot 1\nraw 2-3")
	url := st.URL()
	for _, tt := range []struct {
		args []string
		env  []string
		code int
		says string
	}{
		{[]string{"restore", url + "/more", "-o", path}, nil, 1, "with --identity"},
		{[]string{"restore", url + "/more", "-o", path, "--identity", other}, nil, 1, "none of the provided private keys decrypts it"},
		{[]string{"restore", url + "/more", "-o", path, "--identity", other, "--identity", key}, nil, 0, "after transaction 3"},
		{[]string{"restore", url + "/more", "-o", path, "--force"}, []string{"LSNODE_IDENTITY=" + key}, 0, "after transaction 3"},
		{[]string{"restore", url + "/app", "-o", path + "2", "--identity", key}, nil, 0, "was read but is not encrypted"},
		{[]string{"archive", "list", url}, nil, 1, "with --identity"},
		{[]string{"archive", "list", url, "--identity", key}, nil, 0, "more: 2 objects"},
		{[]string{"archive", "check", url, "--identity", key}, nil, 0, "more: 2 objects"},
		{[]string{"archive", "check", url, "--identity", url}, nil, 1, "read identity"},
	} {
		got := call(t, tt.env, nil, tt.args...)
		if got.code != tt.code || !strings.Contains(got.out+got.err, tt.says) {
			t.Errorf("%v: exit %d, %s%s; want %d, %q", tt.args, got.code, got.out, got.err, tt.code, tt.says)
		}
	}
	if b, err := os.ReadFile(path); err != nil || !bytes.Equal(b, w.At(1, 3)) {
		t.Errorf("not the database: %v", err)
	}
}
