package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/lsnode/lsnode/internal/core/health"
	"github.com/lsnode/lsnode/node/api"
)

type verifyCmd struct {
	localFlags
	jsonFlag
	DB      string        `arg:"" name:"db" optional:"" help:"Name of the database. Default: all."`
	Deep    bool          `help:"Reread every page from disk on every node, repair damaged pages, and run SQLite's quick check."`
	Timeout time.Duration `help:"Time limit per database." default:"30m"`
}

// errDiffers indicates that a node differs from the primary, had damaged pages, is malformed, or could not be verified.
var errDiffers = errors.New("not all nodes have an undamaged replica that matches the primary")

// Run implements "lsnode verify". It fails if damage was found, even if the damage has been repaired.
func (c *verifyCmd) Run(a *app) error {
	client, err := c.adminClient()
	if err != nil {
		return err
	}
	names := []string{c.DB}
	if c.DB == "" {
		st, err := requestValue(a, &c.localFlags, 5*time.Second, client.Status)
		if err != nil {
			return err
		}
		names = nil
		for _, db := range st.Databases {
			names = append(names, db.Name)
		}
	}
	all := []api.Verified{}
	var errs []error
	for _, name := range names {
		v, err := requestValue(a, &c.localFlags, c.Timeout, func(ctx context.Context) (api.Verified, error) {
			return client.Verify(ctx, name, c.Deep, c.Timeout)
		})
		if err == nil {
			all = append(all, v)
		}
		errs = append(errs, err)
	}
	errs = append(errs, c.show(a, all, func() error { return writeVerified(a.out, a.palette(a.out), all) }))
	if slices.ContainsFunc(all, func(v api.Verified) bool { return !v.Equal() }) {
		errs = append(errs, errDiffers)
	}
	return errors.Join(errs...)
}

// writeVerified writes a row for each database and node.
func writeVerified(w io.Writer, p palette, all []api.Verified) error {
	table := newTable(p, "DATABASE", "NODE", "RESULT", "TXID", "CHECKSUM", "PAGES READ", "DAMAGED")
	for _, v := range all {
		for _, n := range v.Nodes {
			table.row(v.Database, n.Node, describeResult(n), decimal(n.TXID), n.Checksum, strconv.FormatUint(uint64(n.PagesRead), 10),
				strconv.Itoa(n.Damaged))
		}
		for _, name := range v.Skipped {
			table.row(v.Database, name, "skipped: ephemeral, no result", "-", "-", "-", "-")
		}
	}
	err := table.print(w)
	for _, v := range all {
		for _, n := range v.Nodes {
			for _, detail := range verifiedDetails(v.Database, n) {
				if err == nil {
					_, err = fmt.Fprintf(w, "%s on %s: %s\n", printable(v.Database), printable(n.Node), printable(detail))
				}
			}
		}
	}
	if err != nil {
		return fmt.Errorf("write result: %w", err)
	}
	return nil
}

// verifiedDetails returns the lines that follow the table for one node.
func verifiedDetails(database string, n api.VerifiedNode) (details []string) {
	for _, no := range slices.Sorted(maps.Keys(n.Pages)) {
		details = append(details, fmt.Sprintf("page %d: %s", no, n.Pages[no]))
	}
	switch s := n.Structure; {
	case s == nil:
	case s.Failing():
		details = append(details, "malformed: "+s.Detail, health.MalformedRemedy(database, s.Detail, s.RestoreTXID))
	case s.Accepted:
		details = append(details, "malformed, which an operator has accepted: "+s.Detail)
	case s.State == api.StructureNotChecked:
		details = append(details, "structure not checked: "+s.Detail)
	}
	return details
}

// describeResult returns the RESULT column for a node.
func describeResult(n api.VerifiedNode) string {
	switch {
	case n.Equal:
		return "equal"
	case n.Structure.Failing():
		return "MALFORMED"
	case n.Error != "":
		return "unknown: " + n.Error
	case n.Damaged > 0 && n.Repaired:
		return "damaged, repaired"
	case n.Damaged > 0:
		return "DAMAGED"
	}
	return "DIFFERS"
}
