package dbfile

import (
	"context"
	"iter"
	"maps"
	"slices"

	"github.com/lsnode/lsnode/internal/core/database/quarantine"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/apply"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
)

// branchPoint describes the database as it was before some commits that the cluster lacks, so that an operator
// can see their effect. It returns the numbers of the changed pages, and the old content of those pages if the
// transaction log still has it.
//
// The commits start after position "from". Position "last" is the end of the transaction log. The snapshot is
// the database with the commits applied.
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
	// Add the pages changed by commits that never reached the transaction log. To find them, compare the
	// snapshot with the page checksums in d.Table. If d.Table does not match the log's last commit, assume that
	// any page may have changed.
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

// omitUnchanged filters a sequence of old page images. It drops each page that still has the same content in
// the snapshot parameter. A page whose number is in the "changed" map is known to have been written, so it is
// always kept.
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
