package stream

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/internal/wiretest"
)

// A NATS operator, an account and two users' keys, generated only for these tests.
const (
	operator   = "OAEZFA77PIRFYNBLUBJK6MN3CYI77UMMOEPV7V5IEWYMLUUPVUCZXJC5"
	account    = "ADVZ4MYUOGMFAKJG7YWB5KICFQVFMOGF5QIF7UAAKPEZUFFXF4OSJ7T7"
	accountJWT = "eyJ0eXAiOiJKV1QiLCJhbGciOiJlZDI1NTE5LW5rZXkifQ.eyJqdGkiOiJLNUdQRTJSRVZCSktBUVMzTzJUWVMyUE5NT01RTDZRWEpVUE9ZQVBLQzdQTkJWWFQ2U0NBIiwiaWF0IjoxNzk3ODg3NTI4LCJpc3MiOiJPQUVaRkE3N1BJUkZZTkJMVUJKSzZNTjNDWUk3N1VNTU9FUFY3VjVJRVdZTUxVVVBWVUNaWEpDNSIsIm5hbWUiOiJ0ZXN0Iiwic3ViIjoiQURWWjRNWVVPR01GQUtKRzdZV0I1S0lDRlFWRk1PR0Y1UUlGN1VBQUtQRVpVRkZYRjRPU0o3VDciLCJuYXRzIjp7ImxpbWl0cyI6eyJzdWJzIjotMSwiZGF0YSI6LTEsInBheWxvYWQiOi0xLCJpbXBvcnRzIjotMSwiZXhwb3J0cyI6LTEsIndpbGRjYXJkcyI6dHJ1ZSwiY29ubiI6LTEsImxlYWYiOi0xfSwiZGVmYXVsdF9wZXJtaXNzaW9ucyI6eyJwdWIiOnt9LCJzdWIiOnt9fSwiYXV0aG9yaXphdGlvbiI6e30sInR5cGUiOiJhY2NvdW50IiwidmVyc2lvbiI6Mn19.VIcoUWaxrbLslmVonopDQpkYpOQX9tvMx385ajy5eXc_Bh2dyOiLRugvM8SWb9n6GebNFqqd0qpAYVUDxjm3AA"
	userJWT    = "eyJ0eXAiOiJKV1QiLCJhbGciOiJlZDI1NTE5LW5rZXkifQ.eyJqdGkiOiJWWlJSNFNJUzJIN1FKTlVJNVBNNzQ0N09QSEZIVE83QkM1RkVRVEZQUUpST1dLQ0RVN1FBIiwiaWF0IjoxNzk3ODg3NTI4LCJpc3MiOiJBRFZaNE1ZVU9HTUZBS0pHN1lXQjVLSUNGUVZGTU9HRjVRSUY3VUFBS1BFWlVGRlhGNE9TSjdUNyIsIm5hbWUiOiJuIiwic3ViIjoiVURDRDRYVldBWTdaTEJZRlRNUkozR09JQ0hVVkpXVDRPTzZDVUIyRlhQUlpJWFc2VUY1VVc3MlkiLCJuYXRzIjp7InB1YiI6e30sInN1YiI6e30sInN1YnMiOi0xLCJkYXRhIjotMSwicGF5bG9hZCI6LTEsInR5cGUiOiJ1c2VyIiwidmVyc2lvbiI6Mn19.yCInlU7HXEUI38STS9HutQuw4C3mVPuT-5mYnJ8IcSiDEPisyxtcM1VvL1KAFJCBovRH7vSfEZud2loH4AdMBw"
	userSeed   = "SUAHTUANRMFCD5XY4CAIU5DR5FRWDSYPBRI4H7X4IG2ASYLF6QMKPMJOEM"
	user       = "UDCD4XVWAY7ZLBYFTMRJ3GOICHUVJWT4OO6CUB2FXPRZIXW6UF5UW72Y"
	otherSeed  = "SUALMWXBTWWZDMOCSTKLBV5CPKENHQOJGLADZ4MSAOBGCMP7L5B2APXW7Q"
)

// credentials returns the content of a .creds file.
func credentials(jwt, seed string) string {
	return "-----BEGIN NATS USER JWT-----\n" + jwt + "\n------END NATS USER JWT------\n\n" +
		"-----BEGIN USER NKEY SEED-----\n" + seed + "\n------END USER NKEY SEED------\n"
}

func write(t *testing.T, path, text string) string {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// Replacing the NATS credentials file or nkey file takes effect without a restart, even if the new file
// contains a different key.
func TestLoginWithFiles(t *testing.T) {
	testenv.Extended(t, "is slow")
	accounts := &server.MemAccResolver{}
	if err := accounts.Store(account, accountJWT); err != nil {
		t.Fatal(err)
	}
	for name, tt := range map[string]struct {
		server       server.Options
		login        func(file string) Login
		wrong, right string
	}{
		"credentials": {server.Options{TrustedKeys: []string{operator}, AccountResolver: accounts},
			func(file string) Login { return Login{Credentials: file} }, credentials(userJWT, otherSeed), credentials(userJWT, userSeed)},
		"nkey": {server.Options{Nkeys: []*server.NkeyUser{{Nkey: user}}},
			func(file string) Login { return Login{Nkey: file} }, otherSeed + "\n", userSeed + "\n"},
	} {
		t.Run(name, func(t *testing.T) {
			file := write(t, filepath.Join(t.TempDir(), "secret"), tt.wrong)
			login := tt.login(file)
			if err := login.Check(); err != nil {
				t.Fatal(err)
			}
			if err := os.Remove(file); err != nil {
				t.Fatal(err)
			}
			l := newPubSub(t, natsWith(t, tt.server).ClientURL(), login)
			l.waitForTrouble(l.pubTroubles, "read NATS ", " from "+file, "provide a valid file at that path")
			write(t, file, tt.wrong)
			l.waitForTrouble(l.pubTroubles, "the credentials or the nkey")
			l.waitForTrouble(l.subTroubles, "the credentials or the nkey")
			write(t, file, tt.right)
			l.waitHealthy()
		})
	}
}

func TestServerWithOwnAuthority(t *testing.T) {
	cert, text := selfSigned(t)
	s := natsWith(t, server.Options{TLS: true, TLSTimeout: wiretest.Timeout.Seconds(), TLSConfig: &tls.Config{Certificates: []tls.Certificate{cert}, MinVersion: tls.VersionTLS12}})
	l := newPubSub(t, s.ClientURL(), Login{})
	l.waitForTrouble(l.pubTroubles, "specify the server's certificate authority with --nats-ca")
	l.waitForTrouble(l.subTroubles, "specify the server's certificate authority with --nats-ca")

	login := Login{CA: write(t, filepath.Join(t.TempDir(), "ca.pem"), text)}
	if err := login.Check(); err != nil {
		t.Fatal(err)
	}
	newPubSub(t, s.ClientURL(), login).waitHealthy()
}

// selfSigned returns a self-signed certificate for 127.0.0.1, and its PEM encoding.
func selfSigned(t *testing.T, names ...string) (tls.Certificate, string) {
	t.Helper()
	_, key, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, NotAfter: time.Now().Add(time.Hour), IsCA: true, BasicConstraintsValid: true}
	if len(names) > 0 {
		template.DNSNames, template.IPAddresses = names, nil
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
}

func TestCheckLogin(t *testing.T) {
	dir := t.TempDir()
	absent, empty := filepath.Join(dir, "absent"), write(t, filepath.Join(dir, "empty"), "")
	noSeed := write(t, filepath.Join(dir, "noseed"), userJWT+"\n")
	for _, tt := range []struct {
		login Login
		want  string
	}{
		{Login{}, ""},
		{Login{Credentials: absent}, "read NATS credentials from " + absent},
		{Login{Credentials: noSeed}, "no nkey seed found"},
		{Login{Nkey: absent}, "read NATS nkey seed from " + absent},
		{Login{Nkey: empty}, "no nkey seed found"},
		{Login{CA: absent}, "read NATS CA certificates from " + absent},
		{Login{CA: empty}, "read NATS CA certificates from " + empty},
	} {
		err := tt.login.Check()
		if tt.want == "" && err != nil || tt.want != "" && (err == nil || !strings.Contains(err.Error(), tt.want)) {
			t.Errorf("%+v: %v, want %q", tt.login, err, tt.want)
		}
	}
}

func TestPublicURLHidesEveryPassword(t *testing.T) {
	for text, want := range map[string]string{
		"nats://h1":                  "nats://h1",
		"nats://u:pw@h1":             "nats://…@h1",
		"tls://u:pw@h1,tls://u:p@h2": "tls://…@h2",
		"u:pw@h1":                    "…@h1",
		"u:pw@h1,nats://u:p@h2":      "…@h2",
		"token@h1,nats://u:p@h2":     "…@h2",
		"u:pw://x@h1":                "…@h1",
	} {
		if got := PublicURL(text); got != want {
			t.Errorf("PublicURL(%q) = %q, want %q", text, got, want)
		}
	}
}

func TestCommaInPasswordDoesNotSplitURL(t *testing.T) {
	for _, want := range []string{
		"nats://u:a%2Cb@h:1", "nats://u:12%2C34@h:1", "nats://to%2Cken@h", "nats://u:a%2Cb@h:1,tls://u:c%2Cd@i:2",
		"nats://h:1,nats://u:p@i:2", "nats://u:p@h:1,u:p@i:2", "nats://h:1,u:p@i:2", "nats://h,i",
		"nats://u:a@b%2Cc@h:1", "nats://u:p@h,u:p@i", "nats://token@h,token@i",
	} {
		if got := escapeCommas(strings.ReplaceAll(want, "%2C", ",")); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	for _, servers := range []string{"nats://u:secret,x@127.0.0.1:1", "nats://u:secret/x@127.0.0.1:1"} {
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if _, err := (Login{}).Dial(ctx, servers, time.Second); err == nil || strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: %v", servers, err)
		}
	}
}
