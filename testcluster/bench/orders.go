package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
)

// Each row of the table "orders" has a number such as "order-0000042", which every output format prints unchanged. One
// check of the rows' count and sequence thus serves all formats.
const (
	orderPrefix = "order-"
	orderDigits = 7
	// notePhrase is part of the column "note" in nine of ten rows. The other notes need escaping.
	notePhrase = "deliver to door "
)

// orderRows returns the number of rows in a large table of orders.
func (b *bench) orderRows() int {
	if b.Quick {
		return 20_000
	}
	return 1_000_000
}

// createOrders adds the table "orders" to the database at path, which it creates if necessary.
func createOrders(path string, rows int) error {
	return execScript(path, fmt.Sprintf(`
		CREATE TABLE orders(id INTEGER PRIMARY KEY, number TEXT, customer INTEGER, note TEXT, amount REAL, created TEXT);
		WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < %d) INSERT INTO orders
		SELECT i, printf('%s%%0%dd', i), i * 7919 %% 50000, iif(i %% 10, '%s', 'Größe "XL", Tür ') || (i * 2654435761 %% 1000003),
			i * 31 %% 100000 / 100.0, datetime(1700000000 + i * 13, 'unixepoch') FROM n`,
		rows, orderPrefix, orderDigits, notePhrase))
}

// execScript runs statements on the database at path, which it creates if necessary.
func execScript(path, script string) error {
	conn, err := app.Open(path, app.Settings{Create: true, Busy: commandLimit})
	if err != nil {
		return err
	}
	return errors.Join(conn.Exec(script), conn.Close())
}

// startWithOrders starts a single node whose database has a table of orders.
func (b *bench) startWithOrders(ctx context.Context, rows int, args ...string) (*testcluster.Cluster, error) {
	c, err := b.cluster("orders", testcluster.Options{Size: 1, Args: args})
	if err != nil {
		return nil, err
	}
	if err = createOrders(firstDB(c), rows); err == nil {
		err = b.startFirst(ctx, c)
	}
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

// orderSequence checks that the numbers of orders arrive as 1, 2, 3 and so on.
type orderSequence struct{ last int }

// scan checks the numbers in the next piece of an output. A piece must not end within a number.
func (s *orderSequence) scan(text []byte) error {
	for {
		var found bool
		if _, text, found = bytes.Cut(text, []byte(orderPrefix)); !found {
			return nil
		}
		digits := text[:min(orderDigits, len(text))]
		if n, err := strconv.Atoi(string(digits)); err != nil || n != s.last+1 {
			return fmt.Errorf("check the rows: order %q follows order %d", digits, s.last)
		}
		s.last++
	}
}

// checkCount returns an error unless the given number of orders has arrived.
func (s *orderSequence) checkCount(rows int) error {
	if s.last != rows {
		return fmt.Errorf("check the rows: got %d orders, want %d", s.last, rows)
	}
	return nil
}

// checkOrdersFile returns an error unless a file has all orders in sequence.
func checkOrdersFile(path string, rows int) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	var sequence orderSequence
	lines := bufio.NewScanner(f)
	lines.Buffer(nil, 1<<30) // a JSON result may be a single line
	for lines.Scan() {
		if err := sequence.scan(lines.Bytes()); err != nil {
			return err
		}
	}
	return errors.Join(lines.Err(), sequence.checkCount(rows))
}
