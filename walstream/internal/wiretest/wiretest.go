// Package wiretest provides test helpers shared by packages stream and pull.
package wiretest

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"math/big"
	mathrand "math/rand/v2"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

// Timeout is how long a test waits for something that should take milliseconds.
const Timeout = 30 * time.Second

// Seeded returns a random number generator and logs its seed.
func Seeded(t testing.TB) *mathrand.Rand {
	return mathrand.New(mathrand.NewPCG(testenv.Seed(t), 0))
}

// Port is a loopback listener that uses mutual TLS 1.3, like a node's port.
type Port struct {
	net.Listener
	config *tls.Config
}

// Listen opens a Port that is closed when the test ends.
func Listen(t testing.TB) *Port {
	t.Helper()
	_, key, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "node"}, DNSNames: []string{"node"},
		NotAfter: time.Now().Add(time.Hour), IsCA: true, BasicConstraintsValid: true,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	pool := x509.NewCertPool()
	pool.AddCert(cert)
	config := &tls.Config{
		Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}},
		RootCAs:      pool, ClientCAs: pool, ServerName: "node",
		ClientAuth: tls.RequireAndVerifyClientCert, MinVersion: tls.VersionTLS13,
	}
	l, err := tls.Listen("tcp", "127.0.0.1:0", config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return &Port{l, config}
}

// Dial connects to the port. It can be used as a Dialer.
func (p *Port) Dial(ctx context.Context) (net.Conn, error) {
	d := tls.Dialer{Config: p.config}
	return d.DialContext(ctx, "tcp", p.Addr().String())
}

// Serve calls f in a new goroutine for each accepted connection. When the test ends, it cancels those calls
// and waits for them.
func (p *Port) Serve(t testing.TB, f func(ctx context.Context, conn net.Conn) error) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			conn, err := p.Accept()
			if err != nil {
				return
			}
			wg.Go(func() {
				if err := f(ctx, conn); err != nil && ctx.Err() == nil && !errors.Is(err, net.ErrClosed) {
					t.Logf("connection ended: %v", err)
				}
			})
		}
	})
	t.Cleanup(func() {
		cancel()
		p.Close()
		wg.Wait()
	})
}

// Txn builds a test transaction for database db with the given TXID, in epoch 1. It contains the given page
// numbers, with random content from [Page].
func Txn(r *mathrand.Rand, db string, txid walstream.TXID, pageSize uint32, pages ...uint32) *walstream.Txn {
	content := map[uint32][]byte{}
	var count uint32
	for _, no := range pages {
		content[no] = Page(r, pageSize)
		count = max(count, no)
	}
	return &walstream.Txn{
		Header: walstream.Header{
			Database: db, Kind: walstream.KindPages, PageSize: pageSize, PageCount: count,
			Time: time.UnixMilli(1_700_000_000_000).UTC(), Pre: At(1, txid-1), Post: At(1, txid),
		},
		Pages: func(yield func(walstream.Page, error) bool) {
			for _, no := range pages {
				if !yield(walstream.Page{No: no, Data: content[no]}, nil) {
					return
				}
			}
		},
	}
}

// At returns a position with a fake checksum derived from epoch and txid, or the zero Position if txid is
// 0.
func At(epoch walstream.Epoch, txid walstream.TXID) walstream.Position {
	if txid == 0 {
		return walstream.Position{}
	}
	return walstream.Position{Epoch: epoch, TXID: txid,
		Checksum: walstream.ChecksumFlag | walstream.Checksum(txid)<<8 | walstream.Checksum(epoch)}
}

// Page returns a page whose first half is random and whose second half is zero.
func Page(r *mathrand.Rand, size uint32) []byte {
	b := make([]byte, size)
	for i := uint32(0); i < size/2; i++ {
		b[i] = byte(r.Uint32())
	}
	return b
}

// Records encodes a transaction and returns copies of its records.
func Records(t testing.TB, x *walstream.Txn) [][]byte {
	t.Helper()
	var all [][]byte
	if err := walstream.Encode(x, func(b []byte) error {
		all = append(all, append([]byte(nil), b...))
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	return all
}

// TimeoutContext returns a context that expires after twice Timeout or when the test ends.
func TimeoutContext(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 2*Timeout)
	t.Cleanup(cancel)
	return ctx
}
