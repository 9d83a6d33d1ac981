package certs

import (
	"slices"

	"github.com/lsnode/lsnode/cluster/state"
)

// tokenID returns the key ID of the cluster's token, which changes only when a rotation ends. The state has it from the first
// rotation on. Until then, it is the ID of this node's own token, which the caller must read before the state.
func tokenID(s *state.State, own string) string {
	if s.Tokens == nil {
		return own
	}
	return s.Tokens.KeyID
}

// withToken returns the record for the cluster's current token. After a rotation, it retires the account, and marks every
// certificate for replacement. A record that names no token stems from an older binary, and keeps its keys.
func withToken(h state.HTTPS, id string) state.HTTPS {
	isRotated := h.TokenID != "" && h.TokenID != id
	if h.TokenID = id; !isRotated {
		return h
	}
	next := withoutKey(h)
	if hasOrdered(h) {
		next.Retired = append(slices.Clone(next.Retired), h.Account.Key)
	}
	h.Account, h.Certificates = next, slices.Clone(h.Certificates)
	for i := range h.Certificates {
		h.Certificates[i].Exposed = true
	}
	return withoutBackoff(h)
}

// withoutKey returns the record's account without its key, so that the primary creates another. The certificates of the former
// account still count as the cluster's own.
func withoutKey(h state.HTTPS) state.Account {
	next := state.Account{Retired: h.Account.Retired}
	for _, cert := range h.Certificates {
		if isOwn(h.Account, cert) && !slices.Contains(next.Former, cert.Account) {
			next.Former = append(next.Former, cert.Account)
		}
	}
	return next
}

// isOwn reports whether an account or one of its predecessors has ordered a certificate. That is false after a recovery.
func isOwn(a state.Account, cert state.Certificate) bool {
	return cert.Account == a.Thumbprint || slices.Contains(a.Former, cert.Account)
}

// hasOrdered reports whether the record's account may be known to the authority.
func hasOrdered(h state.HTTPS) bool {
	hasTried := h.Orders.Attempts > 0 || !h.Orders.Next.IsZero()
	hasSucceeded := slices.ContainsFunc(h.Certificates, func(c state.Certificate) bool { return c.Account == h.Account.Thumbprint })
	return h.Account.Thumbprint != "" && (hasTried || hasSucceeded)
}
