package config

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/node/proxy"
)

func TestHTTPSFlagsAreValidated(t *testing.T) {
	for _, c := range []struct{ names, directory, want string }{
		{"App.Example.com,xn--bcher-kva.example,", "https://127.0.0.1:14000/dir", "<nil>"},
		{"off", "", "<nil>"},
		{"off,a.test", "", "cannot be combined"},
		{"*.a.test", "", "wildcard"},
		{"localhost", "", "expected a DNS name"},
		{"192.0.2.1", "", "expected a DNS name"},
		{"https://a.test", "", "expected a DNS name"},
		{"a.test:443", "", "expected a DNS name"},
		{"a..test", "", "expected a DNS name"},
		{"Bücher.test", "", "pass --https xn--bcher-kva.test"},
		{"bücher.test:443", "", "expected a DNS name"},
		{"a.test", "http://127.0.0.1/dir", "--https-acme"},
		{"a.test", "https://user:secret@127.0.0.1/dir", "without credentials"},
	} {
		got := fmt.Sprint(errors.Join(Config{HTTPS: strings.Split(c.names, ","), HTTPSACME: c.directory}.validateHTTPSNames()...))
		if !strings.Contains(got, c.want) || strings.Contains(got, "secret") {
			t.Errorf("--https %s --https-acme %q: %s, want %q", c.names, c.directory, got, c.want)
		}
	}
}

func TestHTTPSNeedsPort443ForItself(t *testing.T) {
	for _, c := range []struct {
		name, listens string
		refused       bool
	}{
		{"a.test", ":443", true}, {"a.test", ":80 127.0.0.1:443", true}, {"a.test", "127.0.0.1:80 [::]:443", true},
		{"a.test", "127.0.0.1:80 127.0.0.2:443", false}, {"a.test", ":80 :8443", false}, {"a.test", "", false},
		{"off", ":443", false}, {"", ":443", false},
	} {
		cfg := Config{HTTPS: []string{c.name}}
		for listen := range strings.FieldsSeq(c.listens) {
			cfg.Proxies = append(cfg.Proxies, proxy.Route{Listen: listen})
		}
		if got := fmt.Sprint(cfg.Validate()); strings.Contains(got, "--https opens port 443 by itself") != c.refused {
			t.Errorf("--https %q with proxies on %q: %s", c.name, c.listens, got)
		}
	}
}

func TestKeyInPlaceOfItsPathIsNotRepeated(t *testing.T) {
	const key = "-----BEGIN PRIVATE KEY-----\nsecret\n-----END PRIVATE KEY-----"
	for i, c := range []Config{
		{HTTPSKey: key}, {HTTPSCert: key}, {HTTPSCert: "site.crt", HTTPSKey: key}, {HTTPKey: key}, {HTTPCert: "api.crt", HTTPKey: key},
	} {
		if got := fmt.Sprint(c.Validate()); !strings.Contains(got, "path of a file") || strings.Contains(got, "secret") {
			t.Errorf("configuration %d: %s", i, got)
		}
	}
}
