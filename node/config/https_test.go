package config

import (
	"errors"
	"fmt"
	"strings"
	"testing"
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
		{"bücher.test", "", "expected a DNS name"},
		{"a.test", "http://127.0.0.1/dir", "--https-acme"},
		{"a.test", "https://user:secret@127.0.0.1/dir", "without credentials"},
	} {
		got := fmt.Sprint(errors.Join(Config{HTTPS: strings.Split(c.names, ","), HTTPSACME: c.directory}.validateHTTPSNames()...))
		if !strings.Contains(got, c.want) || strings.Contains(got, "secret") {
			t.Errorf("--https %s --https-acme %q: %s, want %q", c.names, c.directory, got, c.want)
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
