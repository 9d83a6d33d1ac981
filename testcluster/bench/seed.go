package main

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/lsnode/lsnode/testcluster"
)

// seed measures the time from starting a new node until its replica is streaming, compared with copying the
// same file over one TLS connection. Both include making the file durable.
func (b *bench) seed(ctx context.Context) error {
	c, err := b.cluster("cluster", testcluster.Options{Size: 1 + b.Rounds, Nonvoters: true})
	if err != nil {
		return err
	}
	defer c.Close()
	if err := b.fill(firstDB(c), b.SizeMB*mega); err != nil {
		return err
	}
	if err := b.startFirst(ctx, c); err != nil {
		return err
	}
	var took [2][]float64
	err = b.rounds(2, func(round, i int) error {
		var seconds float64
		var err error
		if i == 0 {
			seconds, err = copyOverTLS(ctx, firstDB(c), b.partPath("copied.db"))
		} else {
			seconds, err = join(ctx, c, c.Nodes[1+round])
		}
		took[i] = append(took[i], seconds)
		logf("seed: round %d, %s: %.2f s", round+1, []string{"TLS", "lsnode"}[i], seconds)
		return err
	})
	if err != nil {
		return err
	}
	b.add(medianFigure(fmt.Sprintf("copy of %d MB over TLS", b.SizeMB), "s", took[0]))
	b.add(medianFigure(fmt.Sprintf("seeding a node with %d MB", b.SizeMB), "s", took[1]))
	b.add(medianFigure("the primary's peak memory", "MB", []float64{float64(readUsage(c.Nodes[0].PID()).peak) / mega}))
	b.add(ratioFigure(fmt.Sprintf("seeding a node with %d MB ÷ copying over TLS", b.SizeMB), took[1], took[0],
		atMost("ratio", 1.5)))
	return nil
}

// startFirst starts the first node and waits until it is primary.
func (b *bench) startFirst(ctx context.Context, c *testcluster.Cluster) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
	defer cancel()
	if err := c.Nodes[0].Start(); err != nil {
		return err
	}
	_, err := c.Nodes[0].WaitFor(ctx, "a primary", testcluster.IsPrimary)
	return err
}

// join starts a new node and returns the seconds until it is streaming. It then removes the node from the
// cluster and deletes its replica.
func join(ctx context.Context, c *testcluster.Cluster, n *testcluster.Node) (float64, error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Minute)
	defer cancel()
	begun := time.Now()
	if err := c.StartNode(n); err != nil {
		return 0, err
	}
	if _, err := n.WaitFor(ctx, "a copy that streams", testcluster.IsFollowing); err != nil {
		return 0, err
	}
	took := time.Since(begun).Seconds()
	// Remove the node, so that every round starts with the same cluster.
	if _, err := n.Run(ctx, "leave"); err != nil {
		return 0, err
	}
	return took, errors.Join(n.WaitExit(ctx), os.RemoveAll(filepath.Dir(n.DB(testcluster.DatabaseName))))
}

// copyOverTLS returns the seconds it takes to send a file over one TLS connection and fsync it.
func copyOverTLS(ctx context.Context, from, to string) (float64, error) {
	config, err := selfSigned()
	if err != nil {
		return 0, err
	}
	begun := time.Now()
	if err := copyFile(ctx, config, from, to); err != nil {
		return 0, err
	}
	return time.Since(begun).Seconds(), os.Remove(to)
}

// copyFile sends a file over one TLS connection and returns once the copy is fsynced.
func copyFile(ctx context.Context, config *tls.Config, from, to string) error {
	listener, err := tls.Listen("tcp", "127.0.0.1:0", config)
	if err != nil {
		return fmt.Errorf("listen for copy: %w", err)
	}
	defer listener.Close()
	stop := context.AfterFunc(ctx, func() { listener.Close() })
	defer stop()
	sent := make(chan error, 1)
	go func() { sent <- sendFile(listener, from) }()
	conn, err := tls.Dial("tcp", listener.Addr().String(), config)
	if err != nil {
		listener.Close()
		return errors.Join(fmt.Errorf("connect for copy: %w", err), <-sent)
	}
	defer conn.Close()
	return errors.Join(receiveFile(conn, to), <-sent)
}

func sendFile(listener net.Listener, path string) error {
	conn, err := listener.Accept()
	if err != nil {
		return fmt.Errorf("accept copy: %w", err)
	}
	defer conn.Close()
	f, err := os.Open(path)
	if err != nil {
		return fmt.Errorf("send file: %w", err)
	}
	defer f.Close()
	if _, err := io.Copy(conn, f); err != nil {
		return fmt.Errorf("send file: %w", err)
	}
	return nil
}

func receiveFile(conn net.Conn, path string) error {
	f, err := os.Create(path)
	if err != nil {
		return fmt.Errorf("receive file: %w", err)
	}
	_, err = io.Copy(f, conn)
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return fmt.Errorf("receive file: %w", err)
	}
	return nil
}

// selfSigned returns a TLS configuration with a new self-signed certificate, for use by both client and
// server.
func selfSigned() (*tls.Config, error) {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("make key: %w", err)
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, IsCA: true, BasicConstraintsValid: true,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	if err != nil {
		return nil, fmt.Errorf("make certificate: %w", err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, fmt.Errorf("make certificate: %w", err)
	}
	roots := x509.NewCertPool()
	roots.AddCert(cert)
	return &tls.Config{
		MinVersion: tls.VersionTLS13, RootCAs: roots,
		Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: private}},
	}, nil
}
