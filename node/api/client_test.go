package api

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestAddress(t *testing.T) {
	dir := t.TempDir()
	if _, err := ReadEndpoint(dir); !errors.Is(err, ErrNoAddress) {
		t.Errorf("no file: %v", err)
	}
	for _, tt := range []struct{ listens, dial string }{
		{"127.0.0.1:7480", "127.0.0.1:7480"},
		{"0.0.0.0:1", "127.0.0.1:1"},
		{"[::]:2", "127.0.0.1:2"},
		{"[fe80::1]:3", "[fe80::1]:3"},
	} {
		address, err := net.ResolveTCPAddr("tcp", tt.listens)
		if err != nil {
			t.Fatal(err)
		}
		if err := WriteEndpoint(dir, Endpoint{Address: address.String()}); err != nil {
			t.Fatal(err)
		}
		if got, err := ReadEndpoint(dir); err != nil || got.Address != tt.dial {
			t.Errorf("%s: read %s, %v, want %s", tt.listens, got.Address, err, tt.dial)
		}
	}
	if entries, err := os.ReadDir(dir); err != nil || len(entries) != 1 {
		t.Errorf("left behind: %v, %v", entries, err)
	}
	for _, body := range []string{"", "{", `{"address":"x"}`, "[]"} {
		if err := os.WriteFile(filepath.Join(dir, addressFile), []byte(body), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := ReadEndpoint(dir); err == nil {
			t.Errorf("%q: read %s", body, got.Address)
		}
	}
}

func TestReadToken(t *testing.T) {
	path := filepath.Join(t.TempDir(), TokenFile)
	for _, tt := range []struct{ content, token string }{{" lsn1-x\n", "lsn1-x"}, {"\n", ""}} {
		if err := os.WriteFile(path, []byte(tt.content), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := ReadToken(path); got != tt.token || (err == nil) != (tt.token != "") {
			t.Errorf("%q: %q, %v", tt.content, got, err)
		}
	}
}

// An address file with a newer format version causes an explanatory error. A file without a version is
// accepted.
func TestAddressOfLaterVersion(t *testing.T) {
	dir := t.TempDir()
	for text, want := range map[string]string{
		`{"version":2,"addresses":[]}`:      "format version 2 is not supported (expected 1); use the newer lsnode binary that the node runs",
		`{"address":"127.0.0.1:7480"}`:      "",
		`{"version":1,"address":"[::1]:1"}`: "",
	} {
		if err := os.WriteFile(filepath.Join(dir, addressFile), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		_, err := ReadEndpoint(dir)
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", text, err)
		}
	}
}

func TestParseURL(t *testing.T) {
	for _, tt := range []struct {
		text, address string
		secure        bool
		err           string
	}{
		{"n1:7480", "n1:7480", false, ""},
		{"http://n1:7480", "n1:7480", false, ""},
		{"https://n1:7480/", "n1:7480", true, ""},
		{"https://lsnode.example.com", "lsnode.example.com:443", true, ""},
		{"https://[::]:7480", "127.0.0.1:7480", true, ""},
		{"https://[::1]", "[::1]:443", true, ""},
		{"https://", "", false, "expected HOST:PORT or https://HOST:PORT"},
		{"https://n1:7480/v1/status", "", false, "expected HOST:PORT or https://HOST:PORT"},
		{"https://user:secret@n1", "", false, "expected HOST:PORT or https://HOST:PORT"},
		{"ftp://n1", "", false, "expected HOST:PORT"},
		{"n1", "", false, "expected HOST:PORT"},
	} {
		address, secure, err := ParseURL(tt.text)
		if (err == nil) != (tt.err == "") || err != nil && !strings.Contains(err.Error(), tt.err) {
			t.Errorf("%s: %v, want %q", tt.text, err, tt.err)
		}
		if err == nil && (address != tt.address || secure != tt.secure) {
			t.Errorf("%s: %s, %t", tt.text, address, secure)
		}
	}
}

func TestReadTokenRejectsOtherFiles(t *testing.T) {
	for want, text := range map[string]string{" is larger than": strings.Repeat("a", maxSingleTokenFile+1), " is not UTF-8": "SQLite format 3\x00"} {
		path := filepath.Join(t.TempDir(), "token")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := ReadToken(path); err == nil || !strings.Contains(err.Error(), path+want) {
			t.Errorf("ReadToken() = %v, want %q", err, path+want)
		}
	}
}
