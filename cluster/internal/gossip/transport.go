package gossip

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/lsnode/lsnode/cluster/mux"
)

// transport carries memberlist's packets over the node's UDP socket, and its streams over mutual TLS.
// memberlist encrypts both.
type transport struct {
	mux       *mux.Mux
	udp       net.PacketConn
	advertise netip.AddrPort
	locate    func(memberlist.Address) string // returns where a member is now
	listener  *mux.Listener
	packets   chan *memberlist.Packet
	streams   chan net.Conn
	contact   chan struct{}   // signals that there is something to receive or to send
	ctx       context.Context // canceled by Shutdown
	cancel    context.CancelFunc
	wg        sync.WaitGroup // waits for the packetLoop and streamLoop goroutines
}

var _ memberlist.NodeAwareTransport = (*transport)(nil)

func newTransport(m *mux.Mux, advertise netip.AddrPort, locate func(memberlist.Address) string) *transport {
	t := &transport{
		mux:       m,
		udp:       m.PacketConn(),
		advertise: advertise,
		locate:    locate,
		listener:  m.Listener(Protocol),
		packets:   make(chan *memberlist.Packet),
		streams:   make(chan net.Conn),
		contact:   make(chan struct{}, 1),
	}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	t.wg.Go(t.packetLoop)
	t.wg.Go(t.streamLoop)
	return t
}

// packetLoop hands packets to memberlist until Shutdown.
func (t *transport) packetLoop() {
	// The UDP socket outlives a transport, so clear the read deadline that an earlier transport's Shutdown may
	// have set.
	_ = t.udp.SetReadDeadline(time.Time{})
	buffer := make([]byte, 64<<10)
	for t.ctx.Err() == nil {
		n, from, err := t.udp.ReadFrom(buffer)
		if err != nil {
			// A read error usually means shutdown, or a harmless ICMP error for an earlier packet. Sleep
			// briefly so that a persistent error does not cause a busy loop.
			select {
			case <-t.ctx.Done():
			case <-time.After(time.Millisecond):
			}
			continue
		}
		packet := &memberlist.Packet{Buf: append([]byte(nil), buffer[:n]...), From: from, Timestamp: time.Now()}
		t.noteContact()
		select {
		case t.packets <- packet:
		case <-t.ctx.Done():
		}
	}
}

// noteContact signals t.contact without blocking.
func (t *transport) noteContact() {
	select {
	case t.contact <- struct{}{}:
	default:
	}
}

// streamLoop hands accepted streams to memberlist until Shutdown.
func (t *transport) streamLoop() {
	for {
		conn, err := t.listener.Accept()
		if err != nil {
			return
		}
		t.noteContact()
		select {
		case t.streams <- conn:
		case <-t.ctx.Done():
			_ = conn.Close()
		}
	}
}

// FinalAdvertiseAddr implements [memberlist.Transport].
func (t *transport) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	return t.advertise.Addr().AsSlice(), int(t.advertise.Port()), nil
}

// WriteTo implements [memberlist.Transport].
func (t *transport) WriteTo(b []byte, address string) (time.Time, error) {
	to, err := netip.ParseAddrPort(address)
	if err != nil {
		return time.Time{}, fmt.Errorf("send packet: %w", err)
	}
	_, err = t.udp.WriteTo(b, net.UDPAddrFromAddrPort(to))
	return time.Now(), err
}

// WriteToAddress implements [memberlist.NodeAwareTransport]. It also sends the packet along the node's detours.
// memberlist tolerates duplicates.
func (t *transport) WriteToAddress(b []byte, a memberlist.Address) (time.Time, error) {
	id, _, _ := strings.Cut(a.Name, ".")
	address := t.locate(a)
	sent, err := t.WriteTo(b, address)
	for _, detour := range t.mux.Detours(id, address) {
		if _, failed := t.WriteTo(b, detour); failed == nil {
			err = nil
		}
	}
	return sent, err
}

// PacketCh implements [memberlist.Transport].
func (t *transport) PacketCh() <-chan *memberlist.Packet { return t.packets }

// DialTimeout implements [memberlist.Transport].
func (t *transport) DialTimeout(address string, timeout time.Duration) (net.Conn, error) {
	return t.DialAddressTimeout(memberlist.Address{Addr: address}, timeout)
}

// DialAddressTimeout implements [memberlist.NodeAwareTransport]. If the address includes a member name, which
// starts with a node ID, the peer must authenticate as that node.
func (t *transport) DialAddressTimeout(a memberlist.Address, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(t.ctx, timeout)
	defer cancel()
	id, _, _ := strings.Cut(a.Name, ".")
	conn, err := t.mux.Dial(ctx, mux.At(id, t.locate(a)), Protocol)
	if err != nil {
		return nil, err
	}
	return conn, nil
}

// StreamCh implements [memberlist.Transport].
func (t *transport) StreamCh() <-chan net.Conn { return t.streams }

// Shutdown implements [memberlist.Transport]. It leaves the node's TCP and UDP sockets open, because the
// mux owns them.
func (t *transport) Shutdown() error {
	t.cancel()
	err := t.listener.Close()
	_ = t.udp.SetReadDeadline(time.Now()) // unblocks packetLoop; fails only if the port is already closed
	t.wg.Wait()
	return err
}
