package consensus

import (
	"net"
	"testing"
	"testing/synctest"
	"time"
)

// Spares returns the number of unused connections that were dialed in advance.
func (c *Consensus) Spares() int {
	s := &c.stream.spares
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.all)
}

func TestSpares(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		closed := func(c net.Conn) bool {
			_ = c.SetDeadline(time.Now().Add(time.Millisecond))
			_, err := c.Write([]byte{1})
			return err != nil && err.Error() == "io: read/write on closed pipe"
		}
		var s spares
		var conns []net.Conn
		for range 4 {
			c, _ := net.Pipe()
			conns = append(conns, c)
		}
		s.put("a", conns[0])
		s.put("a", conns[1])
		s.put("b", conns[2])
		if s.take("c") != nil || s.take("a") != conns[1] || s.take("b") != conns[2] || s.take("b") != nil {
			t.Error("a spare was given for another address, or twice, or not at all")
		}
		time.Sleep(spareTTL + time.Second)
		if s.take("a") != nil || !closed(conns[0]) {
			t.Error("a spare that nobody has taken is still there")
		}
		if closed(conns[1]) || closed(conns[2]) {
			t.Error("a spare that is used was closed")
		}
		s.put("a", conns[1])
		s.close()
		s.put("a", conns[3])
		if !closed(conns[1]) || !closed(conns[3]) || s.take("a") != nil {
			t.Error("a spare outlives the end")
		}
	})
}
