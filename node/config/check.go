package config

import (
	"errors"
	"fmt"
	"log/slog"
	"os"

	"github.com/lsnode/lsnode/archive/store/sealed"
	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/identity"
	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/internal/cdc/sink"
)

// Prepared is what a configuration stands for on this host.
type Prepared struct {
	Group  int          // of copies; 0: the process's
	Seals  *sealed.Keys // nil: the archive is not encrypted
	Timing cluster.Timing
	Token  secure.Token // zero: none was given
	// Doubled says of databases that they are one file, and were before that was refused.
	Doubled []string
}

// Prepare reads the files and names of the host that a configuration refers to, and says
// all that is wrong with them at once. Nothing is changed.
func (c Config) Prepare() (p Prepared, err error) {
	errs := make([]error, 5, 9)
	p.Doubled, errs[4] = c.distinct()
	p.Group, errs[0] = groupID(c.FileGroup)
	p.Seals, errs[1] = c.loadSeals()
	p.Timing, errs[2] = cluster.ParseTiming(c.Timing)
	if c.Token != "" {
		p.Token, errs[3] = secure.ParseToken(c.Token)
	}
	errs = append(errs, c.NATSLogin().Check())
	_, err = api.LoadTokens(c.HTTPAdminTokenFile, c.HTTPReadTokenFile)
	_, sqlErr := api.ReadSQLTokens(c.HTTPSQLTokenFile)
	errs = append(errs, err, sqlErr)
	receivers, _ := sink.ParseReceivers(c.ChangesTo) // Validate says what is wrong
	for i := range receivers {
		errs = append(errs, receivers[i].Check())
	}
	if c.HTTPCert != "" {
		files := api.Files{Cert: c.HTTPCert, Key: c.HTTPKey, ClientCA: c.HTTPClientCA}
		_, err := api.OpenCertificate(files, nil, func(string) error { return nil }, slog.New(slog.DiscardHandler))
		errs = append(errs, err)
	}
	if c.DBDir != "" {
		if st, err := os.Stat(c.DBDir); err != nil {
			errs = append(errs, fmt.Errorf("look for databases: %w: make the directory of --db-dir first", err))
		} else if !st.IsDir() {
			errs = append(errs, fmt.Errorf("look for databases: %s is no directory: name single files with --db", c.DBDir))
		}
	}
	return p, errors.Join(errs...)
}

// Check says what is wrong with the configuration on this host, all at once: what
// [Config.Validate] finds, and what [Run] would refuse for the files that it names. It starts
// and changes nothing.
func (c Config) Check() error {
	c, err := c.WithDefaults()
	if err != nil {
		return err
	}
	if c.DataDir != "" { // else Validate says so
		if err := makeable(c.DataDir); err != nil {
			return fmt.Errorf("data dir %w", err)
		}
	}
	if c, err = c.SettleWitness(); err != nil {
		return err
	}
	if err := c.Validate(); err != nil {
		return err
	}
	_, err = c.Prepare()
	if err := errors.Join(append(c.lacking(), err)...); err != nil {
		return err
	}
	cluster, err := identity.ClusterOf(c.DataDir)
	if err != nil || cluster != "" || len(c.Peers) > 0 {
		return err
	}
	return c.Begins(c.Archive != "")
}

// Begins refuses to begin a cluster that is for no database. restored: the archive has some.
func (c Config) Begins(restored bool) error {
	if len(c.Databases) > 0 || c.DBDir != "" || restored {
		return nil
	}
	return fmt.Errorf("begin a cluster in %s: no database was named: give --db PATH or --db-dir DIR, "+
		"or join an existing cluster with lsnode join --peers HOST:PORT", c.DataDir)
}
