package certs

import (
	"context"
	"crypto"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"github.com/lsnode/lsnode/cluster/state"
)

// deactivationInterval is the time between attempts to deactivate the retired accounts.
const deactivationInterval = time.Hour

// errDeactivated means that the authority knows an account's key, but no longer accepts it.
var errDeactivated = errors.New("the authority has deactivated the account")

// withNewKey returns the account with a new key. The authority learns of it with the first order.
func withNewKey(a state.Account) state.Account {
	key, encoded := newKey()
	a.Key = encoded
	a.Thumbprint, _ = (&acme.Account{PrivateKey: key}).Thumbprint() // it does not fail for this curve
	return a
}

// signIn returns the authority's account for a key. It creates the account if necessary, unless onlyExisting is set.
func (c *client) signIn(ctx context.Context, key state.PrivateKey, onlyExisting bool) (acme.Account, error) {
	parsed, err := x509.ParsePKCS8PrivateKey(key)
	signer, ok := parsed.(crypto.Signer)
	if err != nil || !ok {
		return acme.Account{}, errors.New("the account's key is damaged; set --https off, and then the names again")
	}
	request := acme.Account{PrivateKey: signer, TermsOfServiceAgreed: true}
	send := c.NewAccount
	if onlyExisting {
		send = c.GetAccount
	}
	account, err := send(ctx, request)
	// Authorities report a deactivated account in one of two ways (RFC 8555, sections 7.3.1 and 7.3.6).
	switch {
	case hasType(err, acme.ProblemTypeUnauthorized):
		return account, fmt.Errorf("%w: %s", errDeactivated, describe(err))
	case err == nil && slices.Contains([]string{acme.StatusDeactivated, acme.StatusRevoked}, account.Status):
		return account, errDeactivated
	}
	return account, err
}

// deactivate ends the account of a key. It returns nil if no such account is active.
func (a *authority) deactivate(ctx context.Context, key state.PrivateKey) error {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	c := newClient(a.directory)
	defer c.close()
	account, err := c.signIn(ctx, key, true)
	switch {
	case errors.Is(err, errDeactivated), hasType(err, acme.ProblemTypeAccountDoesNotExist):
		return nil
	case err != nil:
		return err
	}
	_, err = c.UpdateAccount(ctx, acme.Account{Status: acme.StatusDeactivated, Location: account.Location, PrivateKey: account.PrivateKey})
	return err
}

// isRefusal reports whether the authority has refused a request, and would do so again.
func isRefusal(err error) bool {
	problem, ok := errors.AsType[acme.Problem](err)
	return ok && problem.Status < http.StatusInternalServerError && !hasType(err, acme.ProblemTypeRateLimited, acme.ProblemTypeBadNonce)
}

// deactivateRetired deactivates the accounts that a rotation has replaced, and removes their keys from the record. Until then,
// a former member could use their valid authorizations to order a certificate, or to revoke the new one.
func (s *Site) deactivateRetired(ctx context.Context, ca *authority, retired []state.PrivateKey) {
	ca.deactivateAt = time.Time{}
	for _, key := range retired {
		switch err := ca.deactivate(ctx, key); {
		case ctx.Err() != nil:
			return
		case err == nil:
			s.cfg.Logger.Info("deactivated the former account for HTTPS", "directory", ca.directory)
		case isRefusal(err):
			s.cfg.Logger.Warn("the authority refuses to deactivate the former account for HTTPS", "error", describe(err))
		default:
			s.cfg.Logger.Warn("cannot deactivate the former account for HTTPS; retrying within an hour", "error", describe(err))
			ca.deactivateAt = time.Now().Add(deactivationInterval)
			return
		}
		s.record(ctx, func(h state.HTTPS) (state.HTTPS, bool) {
			before := h.Account.Retired
			h.Account.Retired = slices.DeleteFunc(slices.Clone(before), func(k state.PrivateKey) bool { return slices.Equal(k, key) })
			return h, len(h.Account.Retired) < len(before)
		})
	}
}
