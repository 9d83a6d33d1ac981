package config

import (
	"fmt"

	"github.com/lsnode/lsnode/node/api"
)

// validateHTTP checks the combination of TLS files, the CORS origins and the limits for SQL clients.
func (c Config) validateHTTP() (errs []error) {
	switch {
	case c.HTTPCert != "" && c.HTTPKey == "":
		errs = append(errs, fmt.Errorf("http certificate %s has no key: name its file with --http-key", c.HTTPCert))
	case c.HTTPCert == "" && c.HTTPKey != "":
		errs = append(errs, fmt.Errorf("http key %s has no certificate: name its file with --http-cert", c.HTTPKey))
	case c.HTTPCert == "" && c.HTTPClientCA != "":
		errs = append(errs,
			fmt.Errorf("http client authorities %s: only with TLS do clients show certificates: give --http-cert and --http-key as well",
				c.HTTPClientCA))
	}
	for _, origin := range c.HTTPCORSOrigins {
		if err := api.CheckOrigin(origin); err != nil {
			errs = append(errs, err)
		}
	}
	if c.SQLIdle < 0 || c.SQLTime < 0 {
		errs = append(errs, fmt.Errorf("sql idle %s, sql time %s: want more than none", c.SQLIdle, c.SQLTime))
	}
	if c.SQLMemory < minSQLMemory {
		errs = append(errs, fmt.Errorf("sql memory %d: want at least %d bytes", c.SQLMemory, minSQLMemory))
	}
	return errs
}

// minSQLMemory is the lowest allowed Config.SQLMemory. It leaves room for the largest string or blob that
// an SQL client may use.
const minSQLMemory = 32 << 20
