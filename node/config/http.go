package config

import (
	"errors"
	"fmt"

	"github.com/lsnode/lsnode/internal/core/certificate"
	"github.com/lsnode/lsnode/internal/core/httpapi"
)

// validateHTTP checks the combination of TLS files, the CORS origins and the limits for SQL clients.
func (c Config) validateHTTP() (errs []error) {
	switch {
	case certificate.ContainsPEM(c.HTTPCert, c.HTTPKey):
		errs = append(errs, errors.New("--http-cert and --http-key each take the path of a file, not its text"))
	case c.HTTPCert != "" && c.HTTPKey == "":
		errs = append(errs, fmt.Errorf("--http-cert %s requires --http-key", c.HTTPCert))
	case c.HTTPCert == "" && c.HTTPKey != "":
		errs = append(errs, fmt.Errorf("--http-key %s requires --http-cert", c.HTTPKey))
	case c.HTTPCert == "" && c.HTTPClientCA != "":
		errs = append(errs,
			fmt.Errorf("--http-client-ca %s requires TLS; also pass --http-cert and --http-key",
				c.HTTPClientCA))
	}
	for _, origin := range c.HTTPCORSOrigins {
		if err := httpapi.CheckOrigin(origin); err != nil {
			errs = append(errs, err)
		}
	}
	if c.SQLIdle < 0 || c.SQLTime < 0 {
		errs = append(errs, fmt.Errorf("--sql-idle %s, --sql-time %s: both must be positive", c.SQLIdle, c.SQLTime))
	}
	if c.SQLMemory < minSQLMemory {
		errs = append(errs, fmt.Errorf("--sql-memory %d: must be at least %d bytes", c.SQLMemory, minSQLMemory))
	}
	return errs
}

// minSQLMemory is the lowest allowed Config.SQLMemory. It leaves room for the largest string or blob that
// an SQL client may use.
const minSQLMemory = 32 << 20
