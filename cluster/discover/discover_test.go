package discover

import (
	"context"
	"errors"
	"net"
	"slices"
	"testing"
)

// fakeResolver resolves a few fixed names.
type fakeResolver struct{}

func (fakeResolver) LookupHost(_ context.Context, host string) ([]string, error) {
	if host == "lsnode.example" {
		return []string{"10.0.0.2", "fd00::1", "10.0.0.1"}, nil
	}
	return nil, &net.DNSError{Err: "no such host", Name: host, IsNotFound: true}
}

func (fakeResolver) LookupSRV(_ context.Context, service, proto, name string) (string, []*net.SRV, error) {
	if service+proto == "" && name == "_lsnode._tcp.example" {
		return name, []*net.SRV{{Target: "n2.example.", Port: 7402}, {Target: "n1.example.", Port: 7401}}, nil
	}
	return "", nil, &net.DNSError{Err: "no such host", Name: name, IsNotFound: true}
}

func TestExpand(t *testing.T) {
	for _, tt := range []struct{ peers, want []string }{
		{[]string{"n1:7400"}, []string{"n1:7400"}},
		{[]string{"dns:lsnode.example:7400", "10.0.0.1:7400"}, []string{"10.0.0.1:7400", "10.0.0.2:7400", "[fd00::1]:7400"}},
		{[]string{"srv:_lsnode._tcp.example"}, []string{"n1.example:7401", "n2.example:7402"}},
		{[]string{"dns:nowhere.example:1", "n1:7400"}, []string{"n1:7400"}},
	} {
		got, err := Expand(t.Context(), fakeResolver{}, tt.peers)
		if err != nil || !slices.Equal(got, tt.want) {
			t.Errorf("%q: %q, %v, want %q", tt.peers, got, err, tt.want)
		}
	}
	for _, peer := range []string{"dns:nowhere.example:7400", "srv:nowhere.example"} {
		if got, err := Expand(t.Context(), fakeResolver{}, []string{peer}); !errors.Is(err, ErrNotFound) {
			t.Errorf("%s: %q, %v", peer, got, err)
		}
	}
}

// Expand works with the system resolver.
func TestLocalhost(t *testing.T) {
	got, err := Expand(t.Context(), net.DefaultResolver, []string{"dns:localhost:7400"})
	if err != nil || !slices.Contains(got, "127.0.0.1:7400") {
		t.Errorf("%q, %v", got, err)
	}
}

func TestValidate(t *testing.T) {
	for _, good := range []string{"n1:7400", "[::1]:7400", "dns:lsnode:7400", "srv:_lsnode._tcp.example"} {
		if err := Validate(good); err != nil {
			t.Errorf("%s: %v", good, err)
		}
	}
	for _, bad := range []string{"", "n1", "n1:0", ":7400", "dns:n1", "dns:n1:x", "dns::7400", "srv:", "srv:n1:7400", "n1:70000"} {
		if Validate(bad) == nil {
			t.Errorf("%q was accepted", bad)
		}
	}
}
