package dbfile

import (
	"context"
	"iter"
	"maps"
	"slices"

	"github.com/lsnode/lsnode/node/quarantine"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/apply"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
)

// branchPoint finds the pages that were changed by the commits being saved in the quarantine directory. It also
// returns the old content of those pages, if the transaction log still has it. An operator can then compare the
// database before and after the commits.
//
// The caller passes the position before the commits, the log's newest position, and a snapshot that includes
// the commits.
func (d *Database) branchPoint(ctx context.Context, from, last walstream.Position,
	snapshot *sqlitedb.Snapshot) (quarantine.Branch, error) {
	changed := map[uint32]bool{}
	if from != last {
		for txn, err := range d.TXLog.Since(d.Name, from) {
			if err != nil {
				return quarantine.Branch{}, err
			}
			for page, err := range txn.Pages {
				if err != nil {
					return quarantine.Branch{}, err
				}
				changed[page.No] = true
			}
		}
	}
	// Find the pages changed by commits that never reached the transaction log. That requires page checksums as
	// of the end of the log. Without them, assume that any page may have changed.
	known := d.Table.Checksum() == last.Checksum
	if known {
		found, err := d.scan(ctx, snapshot)
		if err != nil {
			return quarantine.Branch{}, err
		}
		for page, err := range found.Pages {
			if err != nil {
				return quarantine.Branch{}, err
			}
			changed[page.No] = true
		}
	}
	wanted := func(p walstream.Page) bool { return !known || changed[p.No] || p.No > snapshot.PageCount() }
	images, err := apply.Coalesce(filterTxnPages(upTo(d.TXLog.Since(d.Name, d.TXLog.First(d.Name)), from), wanted), 0)
	if err != nil {
		return quarantine.Branch{}, err
	}
	b := quarantine.Branch{Changed: slices.Sorted(maps.Keys(changed))}
	if images != nil && images.Kind == walstream.KindPages {
		images.Pages = omitUnchanged(images.Pages, changed, snapshot)
		b.PageCount, b.Images = images.PageCount, images
	}
	return b, nil
}

// omitUnchanged drops the pages whose content is the same in the snapshot. Pages that are listed as changed are
// kept without a comparison.
func omitUnchanged(pages walstream.Pages, changed map[uint32]bool, snapshot *sqlitedb.Snapshot) walstream.Pages {
	return func(yield func(walstream.Page, error) bool) {
		buf := make([]byte, snapshot.PageSize())
		for page, err := range pages {
			if err == nil && !changed[page.No] && page.No <= snapshot.PageCount() {
				if err = snapshot.ReadPage(page.No, buf); err == nil &&
					pagesum.Page(page.No, buf) == pagesum.Page(page.No, page.Data) {
					continue
				}
			}
			if !yield(page, err) {
				return
			}
		}
	}
}

// upTo yields the transactions that end at or before end.
func upTo(txns iter.Seq2[*walstream.Txn, error], end walstream.Position) iter.Seq2[*walstream.Txn, error] {
	return func(yield func(*walstream.Txn, error) bool) {
		for txn, err := range txns {
			if err == nil && txn.Post.Compare(end) > 0 || !yield(txn, err) {
				return
			}
		}
	}
}

// filterPages yields only the pages for which wanted returns true.
func filterPages(pages walstream.Pages, wanted func(walstream.Page) bool) walstream.Pages {
	return func(yield func(walstream.Page, error) bool) {
		for page, err := range pages {
			if (err != nil || wanted(page)) && !yield(page, err) {
				return
			}
		}
	}
}

// filterTxnPages applies [filterPages] to each transaction.
func filterTxnPages(txns iter.Seq2[*walstream.Txn, error], wanted func(walstream.Page) bool) iter.Seq2[*walstream.Txn, error] {
	return func(yield func(*walstream.Txn, error) bool) {
		for txn, err := range txns {
			if err == nil {
				txn = &walstream.Txn{Header: txn.Header, Pages: filterPages(txn.Pages, wanted)}
			}
			if !yield(txn, err) {
				return
			}
		}
	}
}
