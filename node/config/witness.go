package config

import (
	"errors"
	"fmt"

	"github.com/lsnode/lsnode/cluster"
)

// SettleWitness returns the configuration adjusted for a witness, a voter that stores no databases. A node is a
// witness if its configuration or its data directory says so.
//
// Settings that a witness has no use for, such as the archive and NATS, are cleared, so that operators need not
// remove them.
func (c Config) SettleWitness() (Config, error) {
	is, err := cluster.IsWitness(c.DataDir)
	if err != nil {
		return c, err
	}
	if c.Witness = c.Witness || is; !c.Witness {
		return c, nil
	}
	if c.Archive != "" || c.NATS != "" {
		c.Logger.Info("this node is a witness and ignores the archive and NATS settings")
	}
	c.Archive, c.ArchiveAlso, c.ArchiveRecipients, c.ArchiveIdentities = "", nil, nil, nil
	c.ArchiveVotes = nil
	c.NATS, c.NATSCredentials, c.NATSNkey, c.NATSCA = "", "", "", ""
	c.Guard, c.AuditInterval = nil, -1
	return c, nil
}

// validateWitness rejects settings that a witness does not support.
func (c Config) validateWitness() (errs []error) {
	if !c.Witness {
		return nil
	}
	for _, f := range []struct {
		flag  string
		given bool
	}{
		{"--db", len(c.Databases) > 0}, {"--db-dir", c.DBDir != ""}, {"--proxy", len(c.Proxies) > 0},
		{"--exec", c.Exec != ""}, {"--exec-primary", c.ExecPrimary != ""},
	} {
		if f.given {
			errs = append(errs,
				fmt.Errorf("a witness stores no databases and cannot serve an application; remove %s, "+
					"or join with an empty data directory and without --witness", f.flag))
		}
	}
	if c.Nonvoter {
		errs = append(errs, errors.New("a witness must vote; remove --nonvoter and --ephemeral"))
	}
	if c.Expect > 0 {
		errs = append(errs,
			errors.New("a witness cannot bootstrap a cluster; remove --bootstrap-expect, "+
				"and it retries until the cluster exists"))
	}
	return errs
}
