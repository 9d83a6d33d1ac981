// Package discover resolves the peer names that an operator configures. "HOST:PORT" is used as is.
// "dns:NAME:PORT" expands to all A and AAAA records of the name. "srv:NAME" expands to the targets and
// ports of its SRV records, such as those of a Kubernetes headless service. Results are not cached, because
// the records change.
package discover

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"
)

// lookupTimeout limits one DNS lookup.
const lookupTimeout = 5 * time.Second

// ErrNotFound is wrapped by the error from [Expand] when none of the peers currently resolves to an address.
var ErrNotFound = errors.New("no address found")

// Resolver performs DNS lookups. [*net.Resolver] implements it. It must be safe for concurrent use.
type Resolver interface {
	// LookupHost returns all addresses of a host.
	LookupHost(ctx context.Context, host string) ([]string, error)
	// LookupSRV returns the SRV records of a name. This package passes empty service and proto arguments.
	LookupSRV(ctx context.Context, service, proto, name string) (cname string, records []*net.SRV, err error)
}

// Validate checks the syntax of a peer name without resolving it.
func Validate(peer string) error {
	if name, ok := strings.CutPrefix(peer, "srv:"); ok {
		if name == "" || strings.ContainsAny(name, ":/ ") {
			return errors.New("expected srv:NAME, such as srv:_lsnode._tcp.lsnode.default.svc.cluster.local")
		}
		return nil
	}
	name, dns := strings.CutPrefix(peer, "dns:")
	host, port, err := net.SplitHostPort(name)
	if err == nil {
		_, err = strconv.ParseUint(port, 10, 16)
	}
	switch {
	case dns && (err != nil || host == "" || port == "0"):
		return errors.New("expected dns:NAME:PORT, such as dns:lsnode.default.svc.cluster.local:7400")
	case err != nil || host == "" || port == "0":
		return errors.New("expected HOST:PORT, dns:NAME:PORT or srv:NAME")
	}
	return nil
}

// Expand resolves peers to distinct "HOST:PORT" addresses, in the order of peers and sorted within each peer.
// Peers that fail to resolve are skipped. If peers is not empty and yields no address, the error wraps
// [ErrNotFound] and the lookup errors.
func Expand(ctx context.Context, r Resolver, peers []string) ([]string, error) {
	var (
		all  []string
		errs []error
	)
	for _, peer := range peers {
		found, err := expand(ctx, r, peer)
		if err != nil {
			errs = append(errs, fmt.Errorf("look up peer %s: %w", peer, err))
		}
		slices.Sort(found)
		for _, address := range found {
			if !slices.Contains(all, address) {
				all = append(all, address)
			}
		}
	}
	if len(all) == 0 && len(peers) > 0 {
		return nil, fmt.Errorf("%w: %w", ErrNotFound, errors.Join(errs...))
	}
	return all, nil
}

func expand(ctx context.Context, r Resolver, peer string) (found []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	if name, ok := strings.CutPrefix(peer, "srv:"); ok {
		_, records, err := r.LookupSRV(ctx, "", "", name)
		if err != nil {
			return nil, err
		}
		for _, record := range records {
			found = append(found, net.JoinHostPort(strings.TrimSuffix(record.Target, "."), strconv.Itoa(int(record.Port))))
		}
		return found, nil
	}
	name, ok := strings.CutPrefix(peer, "dns:")
	if !ok {
		return []string{peer}, nil
	}
	host, port, err := net.SplitHostPort(name)
	if err != nil {
		return nil, err
	}
	hosts, err := r.LookupHost(ctx, host)
	if err != nil {
		return nil, err
	}
	for _, host := range hosts {
		found = append(found, net.JoinHostPort(host, port))
	}
	return found, nil
}
