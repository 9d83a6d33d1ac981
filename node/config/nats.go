package config

import (
	"errors"
	"fmt"
	"net/url"

	"github.com/lsnode/lsnode/walstream/stream"
)

// NATSLogin returns the credential and CA files for an external NATS server.
func (c Config) NATSLogin() stream.Login {
	return stream.Login{Credentials: c.NATSCredentials, Nkey: c.NATSNkey, CA: c.NATSCA}
}

// validateNATS checks the settings for an external NATS server.
func (c Config) validateNATS() (errs []error) {
	if c.NATS == "" {
		if c.NATSLogin() != (stream.Login{}) {
			errs = append(errs, errors.New("--nats-credentials, --nats-nkey and --nats-ca require --nats"))
		}
		return errs
	}
	u, err := url.Parse(c.NATS)
	if err != nil || u.Host == "" || (u.Scheme != "nats" && u.Scheme != "tls") {
		return append(errs, fmt.Errorf("--nats %q: must be nats://HOST:PORT or tls://HOST:PORT", stream.PublicURL(c.NATS)))
	}
	ways := 0
	for _, given := range []bool{u.User != nil, c.NATSCredentials != "", c.NATSNkey != ""} {
		if given {
			ways++
		}
	}
	if ways > 1 {
		errs = append(errs,
			errors.New("use only one NATS login: a user and password in --nats, --nats-credentials, or --nats-nkey"))
	}
	return errs
}
