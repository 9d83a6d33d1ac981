package testcluster

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// relay simulates network latency by forwarding Ethernet frames between the hosts' ports (p1, p2 and so on)
// after a delay. It replaces the Linux bridge that normally connects those ports, so the delay applies to all
// traffic between hosts, whether TCP, UDP or ARP.
//
//	p1 ─▶ queue ─┬▶ p2
//	             └▶ p3      and likewise from each port to all others
type relay struct {
	// ports holds one packet socket for each host's virtual network link.
	ports []*os.File
	delay time.Duration
	wg    sync.WaitGroup
}

const (
	// frameLimit is the size of the receive buffer. It fits any Ethernet frame plus the virtio header that the
	// packet socket prepends. Frames on a virtual (veth) link can be as large as 64 KiB.
	frameLimit = 1<<16 + 64
	// queueLength is the number of frames that each port buffers. Further frames are dropped, as on a congested
	// link.
	queueLength = 4096
)

// delayedFrame is a frame that is waiting to be forwarded.
type delayedFrame struct {
	due  time.Time
	data []byte
}

// openRelay starts forwarding frames, with a delay, between the network interfaces p1, p2 and so on in the hub
// namespace. The ports argument is the number of those interfaces.
func openRelay(hub Namespace, ports int, delay time.Duration) (*relay, error) {
	r := &relay{delay: delay}
	err := hub.inside(func() error {
		for i := 1; i <= ports; i++ {
			f, err := openPort(fmt.Sprintf("p%d", i))
			if err != nil {
				return err
			}
			r.ports = append(r.ports, f)
		}
		return nil
	})
	if err != nil {
		return nil, errors.Join(err, r.close())
	}
	for i, port := range r.ports {
		queue := make(chan delayedFrame, queueLength)
		r.wg.Go(func() { r.receive(port, queue) })
		r.wg.Go(func() { r.send(i, queue) })
	}
	return r, nil
}

// openPort opens a packet socket on the named interface (see packet(7)). The socket reads and writes each
// frame with a virtio header. Frames on a virtual link may not have their checksum computed yet, and the
// header tells the receiver so.
func openPort(name string) (*os.File, error) {
	link, err := net.InterfaceByName(name)
	if err != nil {
		return nil, fmt.Errorf("open port: %w", err)
	}
	const all = unix.ETH_P_ALL>>8 | unix.ETH_P_ALL&0xff<<8 // ETH_P_ALL (all protocols) in network byte order.
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, all)
	if err != nil {
		return nil, fmt.Errorf("open port %s: %w", name, err)
	}
	err = errors.Join(
		unix.SetsockoptInt(fd, unix.SOL_PACKET, unix.PACKET_VNET_HDR, 1),
		unix.SetsockoptInt(fd, unix.SOL_PACKET, unix.PACKET_IGNORE_OUTGOING, 1),
		unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, 8<<20),
		unix.Bind(fd, &unix.SockaddrLinklayer{Protocol: all, Ifindex: link.Index}),
	)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open port %s: %w", name, err), unix.Close(fd))
	}
	return os.NewFile(uintptr(fd), name), nil
}

// receive queues the frames that arrive on port until the port is closed.
func (r *relay) receive(port *os.File, queue chan<- delayedFrame) {
	defer close(queue)
	buf := make([]byte, frameLimit)
	for {
		n, err := port.Read(buf)
		if err != nil {
			return
		}
		late := r.delay + time.Duration(rand.Int64N(int64(r.delay/4+1)))
		select {
		case queue <- delayedFrame{time.Now().Add(late), append([]byte(nil), buf[:n]...)}:
		default:
		}
	}
}

// send forwards the frames from port i to all other ports, in order, as they become due. Hosts discard
// frames that are not addressed to them.
func (r *relay) send(i int, queue <-chan delayedFrame) {
	for f := range queue {
		time.Sleep(time.Until(f.due))
		for j, port := range r.ports {
			if j != i {
				port.Write(f.data) // on error the frame is lost, as on a wire
			}
		}
	}
}

// close stops the relay and drops the frames that are still queued. It blocks until the simulated delay of
// those frames has elapsed, because the forwarding goroutines sleep until then.
func (r *relay) close() error {
	var errs []error
	for _, port := range r.ports {
		errs = append(errs, port.Close())
	}
	r.wg.Wait()
	return errors.Join(errs...)
}

// Slow delays every packet between hosts by the given duration, plus up to 25% of jitter, until
// [Network.Quicken] is called. To do so, it replaces the network's Linux bridge with a relay that connects only
// the hosts. Shared services at [HubAddress] are unreachable in the meantime.
func (n *Network) Slow(delay time.Duration) error {
	if n.relay != nil {
		return errors.New("slow network: it is slow already")
	}
	for host := 1; host <= n.hosts; host++ {
		if err := runTool("ip", "-n", n.Hub().name, "link", "set", fmt.Sprintf("p%d", host), "nomaster"); err != nil {
			return err
		}
	}
	r, err := openRelay(n.Hub(), n.hosts, delay)
	if err != nil {
		return fmt.Errorf("slow network: %w", err)
	}
	n.relay = r
	return nil
}

// Quicken undoes Slow. It does nothing if the network is not slowed.
func (n *Network) Quicken() error {
	if n.relay == nil {
		return nil
	}
	errs := []error{n.relay.close()}
	n.relay = nil
	for host := 1; host <= n.hosts; host++ {
		errs = append(errs, runTool("ip", "-n", n.Hub().name, "link", "set", fmt.Sprintf("p%d", host), "master", "br0"))
	}
	return errors.Join(errs...)
}
