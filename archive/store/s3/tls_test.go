package s3_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/testcluster/s3server"
)

// childURL is the environment variable that passes the endpoint to the child process of
// TestCertificateAuthority. The test uses a child so that the CA settings are in place when the process
// starts.
const childURL = "LSNODE_TEST_S3_ENDPOINT"

// authority creates a CA and a certificate for 127.0.0.1 signed by it. It returns the path of the CA bundle
// and the server certificate.
func authority(t *testing.T) (bundle string, server tls.Certificate) {
	t.Helper()
	make := func(c, parent *x509.Certificate, by *ecdsa.PrivateKey) (*x509.Certificate, *ecdsa.PrivateKey) {
		key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
		if err != nil {
			t.Fatal(err)
		}
		c.NotBefore, c.NotAfter = time.Now().Add(-time.Hour), time.Now().Add(time.Hour)
		if parent == nil {
			parent, by = c, key
		}
		der, err := x509.CreateCertificate(rand.Reader, c, parent, &key.PublicKey, by)
		if err != nil {
			t.Fatal(err)
		}
		made, err := x509.ParseCertificate(der)
		if err != nil {
			t.Fatal(err)
		}
		return made, key
	}
	ca, caKey := make(&x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "test authority"}, IsCA: true, BasicConstraintsValid: true,
		KeyUsage: x509.KeyUsageCertSign,
	}, nil, nil)
	leaf, key := make(&x509.Certificate{
		SerialNumber: big.NewInt(2), Subject: pkix.Name{CommonName: "test server"}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}, ca, caKey)
	bundle = filepath.Join(t.TempDir(), "ca.pem")
	if err := os.WriteFile(bundle, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: ca.Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	return bundle, tls.Certificate{Certificate: [][]byte{leaf.Raw}, PrivateKey: key}
}

func TestCertificateAuthority(t *testing.T) {
	if endpoint := os.Getenv(childURL); endpoint != "" {
		o := options(endpoint)
		o.Prefix, o.Attempts = "tls", 1
		s := open(t, o)
		if err := store.Check(t.Context(), s); err != nil {
			t.Fatal(err)
		}
		// Test a multipart upload over HTTPS. Its requests differ from those over plain HTTP, because the AWS
		// SDK signs the payload only without TLS.
		if err := s.Put(t.Context(), "large", store.Bytes(body(11<<20)), nil); err != nil {
			t.Fatal(err)
		}
		if err := s.Delete(t.Context(), "large", "other"); err != nil {
			t.Fatal(err)
		}
		return
	}
	bundle, certificate := authority(t)
	p, err := s3server.StartProxy(serverEndpoint(t), 1, &certificate)
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	child := func(env ...string) (string, error) {
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run", "^TestCertificateAuthority$")
		cmd.Env = append(append(os.Environ(), childURL+"="+p.Endpoint()), env...)
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	if out, err := child("AWS_CA_BUNDLE=" + bundle); err != nil {
		t.Errorf("with the bundle: %v: %s", err, out)
	}
	if p.Counts()["PUT"].Requests == 0 {
		t.Error("nothing went through the proxy")
	}
	if out, err := child("AWS_CA_BUNDLE="); err == nil || !strings.Contains(out, "certificate signed by unknown authority") {
		t.Errorf("without the bundle: %v: %s", err, out)
	}
}
