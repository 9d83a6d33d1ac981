package certificate

import (
	"encoding/pem"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testcert"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func proxyFiles(t *testing.T) Files {
	dir := t.TempDir()
	return Files{Cert: filepath.Join(dir, "site.crt"), Key: filepath.Join(dir, "site.key"), Proxy: true}
}

func TestChainIsServedWholeOrRejected(t *testing.T) {
	files, site := proxyFiles(t), testcert.New("site.test")
	testenv.Must(t, testcert.Write(site, files.Cert, files.Key))
	encode := func(der []byte) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
	}
	leaf, issuer := encode(site.Leaf.Raw), encode(testcert.New("issuer.test").Leaf.Raw)
	for name, c := range map[string]struct{ text, want string }{
		"CRLF":                      {strings.ReplaceAll(leaf+issuer, "\n", "\r\n"), "2 certificates"},
		"each part has a BOM":       {"\ufeff" + leaf + "\ufeff" + issuer, "2 certificates"},
		"no part ends its line":     {strings.TrimSpace(leaf) + strings.TrimSpace(issuer), "2 certificates"},
		"only the leaf ends a line": {leaf + strings.TrimSpace(issuer) + issuer, "3 certificates"},
		"commented out":             {leaf + "#" + strings.ReplaceAll(issuer, "\n", "\n#"), "1 certificates"},
		"truncated":                 {leaf + issuer[:100], "truncated"},
		"the issuer comes first":    {issuer + leaf, "move it to the top"},
		"another certificate":       {issuer, "matching key"},
	} {
		testenv.Must(t, os.WriteFile(files.Cert, []byte(c.text), 0o644))
		pair, err := readPair(files)
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprint(len(pair.Certificate), " certificates")
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%s: got %s, want %q", name, got, c.want)
		}
	}
}

func TestEncryptedKeyIsNamedAsTheCause(t *testing.T) {
	files := proxyFiles(t)
	testenv.Must(t, testcert.Write(testcert.New("site.test"), files.Cert, files.Key))
	for _, block := range []pem.Block{
		{Type: "ENCRYPTED PRIVATE KEY", Bytes: []byte("ciphertext")},
		{Type: "RSA PRIVATE KEY", Headers: map[string]string{"Proc-Type": "4,ENCRYPTED"}, Bytes: []byte("ciphertext")},
	} {
		testenv.Must(t, os.WriteFile(files.Key, pem.EncodeToMemory(&block), 0o600))
		if err := Inspect(files); !strings.Contains(fmt.Sprint(err), "encrypted with a passphrase") {
			t.Errorf("%s: %v", block.Type, err)
		}
	}
}

func TestMissingIntermediateIsAWarning(t *testing.T) {
	files, site := proxyFiles(t), testcert.New("site.test")
	testenv.Must(t, testcert.Write(site, files.Cert, files.Key))
	issued := testcert.Reissue(site, "Intermediate").Leaf.Raw
	for name, c := range map[string]struct {
		chain        [][]byte
		proxy, warns bool
	}{
		"only the leaf": {[][]byte{issued}, true, true},
		"a chain":       {[][]byte{issued, site.Leaf.Raw}, true, false},
		"self-signed":   {[][]byte{site.Leaf.Raw}, true, false},
		"the HTTP API":  {[][]byte{issued}, false, false},
	} {
		var text []byte
		for _, der := range c.chain {
			text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})...)
		}
		testenv.Must(t, os.WriteFile(files.Cert, text, 0o644))
		var log strings.Builder
		files.Proxy = c.proxy
		_, err := Open(files, nil, nil, slog.New(slog.NewTextHandler(&log, nil)))
		if err != nil || strings.Contains(log.String(), "no intermediate certificate") != c.warns || (Inspect(files) != nil) != c.warns {
			t.Errorf("%s: error %v, log %q", name, err, &log)
		}
	}
}

// "openssl pkcs12" writes a certificate's name in Latin-1, and some exports end with a zero byte.
func TestBytesOutsideOfPEMBlocksAreIgnored(t *testing.T) {
	files := proxyFiles(t)
	testenv.Must(t, testcert.Write(testcert.New("site.test"), files.Cert, files.Key))
	for _, path := range []string{files.Cert, files.Key} {
		blocks, err := os.ReadFile(path)
		testenv.Must(t, err)
		testenv.Must(t, os.WriteFile(path, fmt.Appendf(nil, "Bag Attributes\n    friendlyName: M\xfcller\n%s\x00", blocks), 0o600))
	}
	files.ClientCA = files.Cert
	if _, err := Open(files, nil, nil, slog.New(slog.DiscardHandler)); err != nil {
		t.Error(err)
	}
}

// Like chmod or chown, the test makes the key usable without changing its time, size or inode.
func TestFailedReloadIsRepeated(t *testing.T) {
	files, renewed := proxyFiles(t), testcert.New("renewed.test")
	testenv.Must(t, testcert.Write(testcert.New("old.test"), files.Cert, files.Key))
	var log strings.Builder
	c, err := Open(files, nil, nil, slog.New(slog.NewTextHandler(&log, nil)))
	testenv.Must(t, err)

	testenv.Must(t, testcert.Write(renewed, files.Cert, files.Key))
	key, err := os.ReadFile(files.Key)
	testenv.Must(t, err)
	testenv.Must(t, os.WriteFile(files.Key, make([]byte, len(key)), 0o600))
	for range 3 {
		c.Expire()
		c.Current()
	}
	if got := strings.Count(log.String(), "cannot reload"); got != 1 {
		t.Errorf("the failure is logged %d times, want once", got)
	}

	info, err := os.Stat(files.Key)
	testenv.Must(t, err)
	testenv.Must(t, os.WriteFile(files.Key, key, 0o600))
	testenv.Must(t, os.Chtimes(files.Key, info.ModTime(), info.ModTime()))
	if c.Expire(); !c.Current().Leaf.Equal(renewed.Leaf) {
		t.Errorf("still serves %v", c.Current().Leaf.DNSNames)
	}
}
