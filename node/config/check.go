package config

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/lsnode/lsnode/archive/store/sealed"
	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/identity"
	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/internal/core/certificate"
	"github.com/lsnode/lsnode/internal/core/httpapi"
	"github.com/lsnode/lsnode/internal/optional/cdc/sink"
)

// Prepared holds the values that [Config.Prepare] resolves on this host.
type Prepared struct {
	Group  int          // ID of Config.FileGroup, the group of database files; 0 if none is configured
	Seals  *sealed.Keys // the archive's encryption keys; nil if it is not encrypted
	Timing cluster.Timing
	Token  secure.Token // zero if no token is configured
	// ExecEnv holds the variables of Config.ExecEnvFile.
	ExecEnv []string
	// The Doubled field holds a warning for each file that is configured under two database names. That mistake
	// is normally an error. It is downgraded to a warning if the node already replicates both names, so that
	// the node can still start.
	Doubled []string
}

// Prepare loads the keys, tokens and certificates that the configuration refers to, and resolves its file group
// and timing. It joins the problems that it finds into one error, and modifies nothing.
func (c Config) Prepare() (p Prepared, err error) {
	errs := make([]error, 5, 9)
	p.Doubled, errs[4] = c.checkDistinct()
	p.Group, errs[0] = groupID(c.FileGroup)
	p.Seals, errs[1] = c.loadArchiveKeys()
	p.Timing, errs[2] = cluster.ParseTiming(c.Timing)
	if c.Token != "" {
		p.Token, errs[3] = secure.ParseToken(c.Token)
	}
	errs = append(errs, c.NATSLogin().Check())
	_, err = httpapi.LoadTokens(c.HTTPAdminTokenFile, c.HTTPReadTokenFile)
	_, sqlErr := httpapi.ReadSQLTokens(c.HTTPSQLTokenFile)
	errs = append(errs, err, sqlErr)
	p.ExecEnv, err = c.PrepareExec()
	errs = append(errs, err)
	receivers, _ := sink.ParseReceivers(c.ChangesTo) // Ignore parse errors here, because Validate reports them.
	for i := range receivers {
		errs = append(errs, receivers[i].Check())
	}
	if c.HTTPCert != "" {
		files := certificate.Files{Cert: c.HTTPCert, Key: c.HTTPKey, ClientCA: c.HTTPClientCA}
		_, err := certificate.Open(files, nil, nil, slog.New(slog.DiscardHandler))
		errs = append(errs, err)
	}
	if c.HTTPSCert != "" {
		_, err := certificate.Open(certificate.Files{Cert: c.HTTPSCert, Key: c.HTTPSKey, Proxy: true}, nil, nil, slog.New(slog.DiscardHandler))
		errs = append(errs, err)
	}
	if c.DBDir != "" {
		// The directory may be on a volume that is late. A node that has recorded volumes decides that in its first scan.
		volumes, _ := os.ReadDir(filepath.Join(c.DataDir, "volumes"))
		if st, err := os.Stat(c.DBDir); err != nil && len(volumes) == 0 {
			errs = append(errs, fmt.Errorf("scan for databases: %w; create the --db-dir directory first", err))
		} else if err == nil && !st.IsDir() {
			errs = append(errs, fmt.Errorf("--db-dir %s is not a directory; use --db for single files", c.DBDir))
		}
	}
	return p, errors.Join(errs...)
}

// Check reports problems with the configuration on this host: those that [Config.Validate] finds, and
// unusable files, directories and addresses that would keep the node from starting. It does not start a
// node or modify any file.
func (c Config) Check() error {
	c, err := c.WithDefaults()
	if err != nil {
		return err
	}
	if c.DataDir != "" { // Skip an empty DataDir here, because Validate reports it.
		if err := checkDirCreatable(c.DataDir); err != nil {
			return fmt.Errorf("data directory %w", err)
		}
	}
	if c, err = c.SettleWitness(); err != nil {
		return err
	}
	if err := c.Validate(); err != nil {
		return err
	}
	_, err = c.Prepare()
	if err := errors.Join(append(c.checkHost(), err)...); err != nil {
		return err
	}
	cluster, err := identity.ClusterOf(c.DataDir)
	if err != nil || cluster != "" || len(c.Peers) > 0 {
		return err
	}
	return c.CheckBootstrap(c.Archive != "")
}

// CheckBootstrap returns an error if a new cluster would have neither a database nor a directory to watch for
// databases. Pass true for restored if the cluster gets its databases from the archive.
func (c Config) CheckBootstrap(restored bool) error {
	if len(c.Databases) > 0 || c.DBDir != "" || restored {
		return nil
	}
	return fmt.Errorf("bootstrap a cluster in %s: no database specified; pass --db PATH or --db-dir DIR, "+
		"or join an existing cluster with lsnode join --peers HOST:PORT", c.DataDir)
}
