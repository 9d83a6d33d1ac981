package main

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// shopClients is the number of connections to a shop. Each has one request in flight.
const shopClients = 16

// shopLoad sends requests to one shop, and records the orders that the shop has confirmed. The zero value is ready for use.
// Its methods must not be called concurrently.
type shopLoad struct {
	lastID atomic.Int64

	mu        sync.Mutex
	confirmed []int64 // guarded by mu during run
}

// run sends requests for duration d, and returns their number and rate. orderPercent of them are orders, at even intervals,
// and the rest are pages. run fails if any request fails.
func (l *shopLoad) run(ctx context.Context, address string, orderPercent int, d time.Duration) (requests int64, rate float64, err error) {
	target := httpLoad{address: address}
	page, endOfPage := fmt.Appendf(nil, "GET / HTTP/1.1\r\nHost: %s\r\n\r\n", address), []byte("recent orders: ")
	var started atomic.Int64
	rate, err = target.repeat(ctx, shopClients, d, func(c *loadConn) error {
		if int(started.Add(1))*orderPercent%100 < orderPercent {
			return l.order(c, target)
		}
		c.want = endOfPage
		return c.roundTrip(page)
	})
	return started.Load(), rate, err
}

// order places an order with a new ID.
func (l *shopLoad) order(c *loadConn, target httpLoad) error {
	id := l.lastID.Add(1)
	target.path, c.want = fmt.Sprint("/orders/", id), fmt.Appendf(nil, "order %d confirmed", id)
	if err := c.roundTrip(target.format("{}")); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.confirmed = append(l.confirmed, id)
	return nil
}

// check returns an error unless a list of the stored IDs, one per line, has exactly the confirmed orders.
func (l *shopLoad) check(list string) error {
	ids := strings.Fields(list)
	stored := make(map[string]bool, len(ids))
	for _, id := range ids {
		stored[id] = true
	}
	for _, id := range l.confirmed {
		if !stored[strconv.FormatInt(id, 10)] {
			return fmt.Errorf("order %d was confirmed, but is not stored", id)
		}
	}
	if len(ids) != len(l.confirmed) {
		return fmt.Errorf("%d orders are stored, but %d were confirmed", len(ids), len(l.confirmed))
	}
	return nil
}
