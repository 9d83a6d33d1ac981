package azure

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"testing"

	"github.com/lsnode/lsnode/archive/store"
)

func TestSpelling(t *testing.T) {
	names := map[string]bool{}
	for key, want := range map[string]string{
		store.MetaTime: "litestream_timestamp", "a": "a", "a--b-": "a__b_", "1": "_1", "-1": "__1", "--1": "___1", "1-a": "_1_a", "-a": "__a", "-": "__",
	} {
		name := encodeMetaKey(key)
		if name != want || decodeMetaKey(name) != key || decodeMetaKey("L"+name[1:]) != decodeMetaKey("l"+name[1:]) || names[name] {
			t.Errorf("%s: %s, which is read as %s", key, name, decodeMetaKey(name))
		}
		names[name] = true
	}
}

// init restricts token requests to loopback addresses for all tests in this package.
func init() {
	tokenTransport = func() *http.Transport {
		via := transport()
		via.Proxy = nil
		via.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
			if at, err := netip.ParseAddrPort(address); err != nil || !at.Addr().IsLoopback() {
				return nil, fmt.Errorf("tests must not connect to %s", address)
			}
			return new(net.Dialer).DialContext(ctx, network, address)
		}
		return via
	}
}

// No token source is created unless the environment fully configures one.
func TestNoTokenUnasked(t *testing.T) {
	for _, env := range []map[string]string{nil, {"AZURE_CLIENT_ID": "a"}, {"AZURE_CLIENT_ID": "a", "AZURE_TENANT_ID": "t"}, {"AZURE_CLIENT_SECRET": "s"},
		{"IDENTITY_ENDPOINT": "http://127.0.0.1:1"}, {"IDENTITY_HEADER": "h"}} {
		if c, err := entra(func(name string) string { return env[name] }); c != nil || err != nil {
			t.Errorf("%v: %v, %v", env, c, err)
		}
	}
}

// The SDK applies its retry schedule for the identity service only to options that are left zero.
func TestIdentityKeepsSDKRetries(t *testing.T) {
	if r := identityOptions(nil).Retry; r.MaxRetries != 0 || r.RetryDelay != 0 || r.MaxRetryDelay != 0 || r.StatusCodes != nil {
		t.Errorf("the options override the SDK's retries: %+v", r)
	}
}
