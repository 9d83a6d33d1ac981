package cli

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"os"
	"syscall"
	"time"

	"github.com/lsnode/lsnode/internal/core/httpapi"
	"github.com/lsnode/lsnode/internal/sys/ownedfile"
	"github.com/lsnode/lsnode/node/api"
)

// responseGrace is added to a request's timeout on the client side, so that the node's own timeout error
// has time to arrive.
const responseGrace = 5 * time.Second

// localFlags select the node that a command connects to, by data directory on this host or by address, and
// the credentials to use.
type localFlags struct {
	DataDir        string `help:"Data directory of a local node, which supplies its address and token. Default: the one in /etc/lsnode/lsnode.yml, /var/lib/lsnode, or ~/.local/state/lsnode." placeholder:"DIR" group:"Connection flags:"`
	HTTP           string `name:"http" help:"HTTP address of a node; use https://HOST:PORT for TLS. Default: read from the data directory, or 127.0.0.1:7480." placeholder:"HOST:PORT" group:"Connection flags:"`
	Token          string `help:"Cluster token. Default: read from the data directory." placeholder:"TOKEN" group:"Connection flags:"`
	TokenFile      string `help:"Read the cluster token from this file." placeholder:"FILE" group:"Connection flags:"`
	HTTPTokenFile  string `name:"http-token-file" help:"Authenticate with the first admin or read token in this file instead of the cluster token." placeholder:"FILE" group:"Connection flags:"`
	HTTPCA         string `name:"http-ca" help:"PEM authorities to trust for the node's TLS certificate. Default: the system's." placeholder:"FILE" group:"Connection flags:"`
	HTTPClientCert string `name:"http-client-cert" help:"PEM client certificate, if the node requires one. Not needed with --data-dir." placeholder:"FILE" group:"Connection flags:"`
	HTTPClientKey  string `name:"http-client-key" help:"PEM private key for --http-client-cert." placeholder:"FILE" group:"Connection flags:"`

	// lockedDir is set to the installed node's data directory if this user lacks permission to read it. It is
	// used only for an error message.
	lockedDir string
}

// AfterApply is a kong hook that makes --data-dir default to the directory of the node installed on this host.
// The hook does nothing if the user passed a data directory, an HTTP address or the cluster token. The default
// also requires a readable endpoint file in that directory, or a node that is starting there.
//
// It also lets a token override LSNODE_TOKEN_FILE, which a node sets for its application without being asked.
func (f *localFlags) AfterApply(a *app) error {
	if f.Token != "" && f.TokenFile == a.settings.env(envName("token-file")) {
		f.TokenFile = ""
	}
	if f.DataDir != "" || f.HTTP != "" || f.Token != "" || f.TokenFile != "" {
		return nil
	}
	dir := a.installedDataDir()
	if dir == "" {
		return nil
	}
	// The command reports a rejected file, instead of trying the default address.
	if _, err := api.ReadEndpoint(dir); err == nil || errors.Is(err, ownedfile.ErrForeign) || nodeRunsIn(dir) {
		f.DataDir = dir
	} else if errors.Is(err, fs.ErrPermission) {
		f.lockedDir = dir
	}
	return nil
}

// readClient returns a client for requests that need no admin token. The first case that applies determines its
// token:
//   - With --http-token-file, it uses the first token in that file.
//   - With --data-dir, it starts without a token. If the local node requires one for reads, the client retries
//     with the token in the data directory.
//   - Otherwise it uses the token from --token or --token-file, if any.
func (f *localFlags) readClient() (*api.Client, error) {
	c, err := f.client()
	if err != nil {
		return nil, err
	}
	c.Forward = true
	switch {
	case f.HTTPTokenFile != "":
		c.Token, err = firstToken(f.HTTPTokenFile)
	case f.DataDir == "":
		err = f.setToken(c)
	}
	return c, err
}

// setToken sets c.Token from --token or --token-file. If the token file is a regular file, it also sets
// c.TokenFile, so that the client can reread the file after a token rotation.
func (f *localFlags) setToken(c *api.Client) (err error) {
	c.Token, err = resolveToken(f.Token, f.TokenFile)
	// The client rereads the token file to pick up a rotated token. Allow that only for a regular file, because
	// a pipe can be read just once.
	if st, statErr := os.Stat(f.TokenFile); statErr == nil && st.Mode().IsRegular() {
		c.TokenFile = f.TokenFile
	}
	return err
}

// adminClient returns a client with a token, for requests that require one. If no flag provides a token, it
// reads the cluster token from the data directory.
func (f *localFlags) adminClient() (*api.Client, error) {
	c, err := f.readClient()
	if err != nil || c.Token != "" {
		return c, err
	}
	if err = f.setToken(c); err != nil || c.Token != "" {
		return c, err
	}
	if f.lockedDir != "" {
		return nil, usagef("this command needs the cluster token in %s, which this user may not read; run it with sudo, or pass --http-token-file with an admin token",
			f.lockedDir)
	}
	if f.DataDir == "" {
		return nil,
			usagef("this command needs the cluster token; pass --data-dir of a local node, --token-file, " +
				"or --http-token-file with an admin token")
	}
	c.TokenDir = f.DataDir
	c.Token, err = api.LocalToken(f.DataDir)
	if errors.Is(err, fs.ErrNotExist) {
		err = fmt.Errorf("%w; %s is not a node's data directory", err, f.DataDir)
	}
	return c, err
}

func firstToken(path string) (string, error) {
	tokens, err := httpapi.ReadTokens(path)
	if err != nil {
		return "", err
	}
	return tokens[0], nil
}

// client returns an API client for the node that the flags select. The address recorded in --data-dir takes
// precedence over --http. Without either flag, the address is 127.0.0.1:7480.
//
// Applying the token flags is left to the caller.
func (f *localFlags) client() (*api.Client, error) {
	if f.DataDir != "" {
		c, err := api.LocalClient(f.DataDir)
		if err == nil || !errors.Is(err, api.ErrNoAddress) {
			return c, err
		}
		if f.HTTP == "" && nodeRunsIn(f.DataDir) {
			return nil, f.notServing(err)
		} else if f.HTTP == "" {
			return nil, fmt.Errorf("find the node of data directory %s: %w; check that it is running, or pass --http HOST:PORT",
				f.DataDir, err)
		}
	}
	return f.clientAt(cmp.Or(f.HTTP, "127.0.0.1:7480"))
}

// notServing explains why a running node cannot be reached.
func (f *localFlags) notServing(err error) error {
	return fmt.Errorf("%w; the node of %s is running, but does not serve requests while it joins a cluster, restores, "+
		"starts or stops; its log shows what it is waiting for", err, f.DataDir)
}

// clientAt returns a client for the node at address.
func (f *localFlags) clientAt(address string) (*api.Client, error) {
	address, secure, err := api.ParseURL(address)
	if err != nil {
		return nil, usageError{err}
	}
	if (f.HTTPClientCert == "") != (f.HTTPClientKey == "") {
		return nil, usagef("--http-client-cert and --http-client-key must be used together")
	}
	c := &api.Client{Address: address}
	if secure {
		c.TLS, err = api.RemoteTLS(f.HTTPCA, f.HTTPClientCert, f.HTTPClientKey)
	}
	return c, err
}

// connectPeer connects to a cluster member at the HTTP address that another node reported, and returns a client
// and the member's status. It fails if a different node responds.
//
// connectPeer never sends the cluster token, because the address might be a loopback address that leads to an
// unrelated process. It sends only a token from --http-token-file.
func (f *localFlags) connectPeer(ctx context.Context, cluster string, n api.Node) (*api.Client, api.Status, error) {
	c, err := f.clientAt(n.HTTP)
	if err == nil && f.HTTPTokenFile != "" {
		c.Token, err = firstToken(f.HTTPTokenFile)
	}
	if err != nil {
		return nil, api.Status{}, err
	}
	st, err := c.Status(ctx)
	if err == nil && (st.Node != n.Name || st.Cluster != cluster) {
		err = fmt.Errorf("connect to %s at %s: node %s responded instead", n.Name, n.HTTP, st.Node)
	}
	return c, st, err
}

// request runs the callback with a deadline of timeout plus responseGrace. It adds advice to common
// connection, authentication and TLS errors.
func (a *app) request(f *localFlags, timeout time.Duration, do func(ctx context.Context) error) error {
	ctx, cancel := context.WithTimeout(a.ctx, timeout+responseGrace)
	defer cancel()
	err := do(ctx)
	switch answer, answered := errors.AsType[*api.Error](err); {
	case errors.Is(err, syscall.ECONNREFUSED) && nodeRunsIn(f.DataDir):
		return f.notServing(err)
	case errors.Is(err, syscall.ECONNREFUSED) && f.DataDir != "":
		return fmt.Errorf("%w; the node of %s is not running", err, f.DataDir)
	case errors.Is(err, syscall.ECONNREFUSED):
		return fmt.Errorf("%w; no node is listening there, so pass the node's --data-dir or its --http address "+
			"(a node listens only once it has joined its cluster)", err)
	case answered && answer.Code == http.StatusUnauthorized:
		return fmt.Errorf("%w; %s", err, f.unauthorizedHint())
	}
	return withTLSAdvice(err)
}

// requestValue runs a request that returns a value, with the deadline and error advice of [app.request].
func requestValue[T any](a *app, f *localFlags, timeout time.Duration,
	do func(context.Context) (T, error)) (answer T, err error) {
	err = a.request(f, timeout, func(ctx context.Context) (err error) {
		answer, err = do(ctx)
		return err
	})
	return answer, err
}

// adminRequest is like [app.request], for a change to the cluster. The client has an admin or cluster token.
func (a *app) adminRequest(f *localFlags, timeout time.Duration, do func(context.Context, *api.Client) error) error {
	client, err := f.adminClient()
	if err != nil {
		return err
	}
	return a.mayContinue(a.request(f, timeout, func(ctx context.Context) error { return do(ctx, client) }))
}

// unauthorizedHint returns the likely reason for a 401 response: a wrong token or a missing one.
func (f *localFlags) unauthorizedHint() string {
	switch {
	case f.HTTPTokenFile != "":
		return "the node does not accept the first token in " + f.HTTPTokenFile
	case f.Token != "" || f.TokenFile != "":
		return "the token belongs to another cluster"
	case f.DataDir == "":
		return "pass --data-dir of a local node, or --http-token-file with one of the node's tokens"
	}
	if _, err := api.LocalToken(f.DataDir); err != nil {
		return fmt.Sprintf("%v; pass --http-token-file with one of the node's tokens", err)
	}
	return "the token belongs to another cluster"
}

// withTLSAdvice appends advice to three common TLS errors: an unknown authority, a server without TLS, and
// an alert from the server. It returns other errors unchanged.
func withTLSAdvice(err error) error {
	if _, ok := errors.AsType[x509.UnknownAuthorityError](err); ok {
		return fmt.Errorf("%w; pass the certificate authority with --http-ca", err)
	}
	if _, ok := errors.AsType[tls.RecordHeaderError](err); ok {
		return fmt.Errorf("%w; the node does not use TLS, so omit https://", err)
	}
	// crypto/tls does not export the error type for an alert from the server, so recognize it by the Op field.
	if remote, ok := errors.AsType[*net.OpError](err); ok && remote.Op == "remote error" {
		return fmt.Errorf("%w; if the node requires a client certificate, pass --http-client-cert and --http-client-key",
			err)
	}
	return err
}

// resolveToken returns the first argument if it is set, otherwise the token read from file, or "" if both
// are empty. Setting both is a usage error.
func resolveToken(token, file string) (string, error) {
	if token != "" && file != "" {
		return "", usagef("--token and --token-file cannot be used together")
	}
	if file == "" {
		return token, nil
	}
	return api.ReadToken(file)
}
