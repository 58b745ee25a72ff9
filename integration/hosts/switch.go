package hosts

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

const (
	deviceName       = "eth0"
	prefixLength     = 16      // prefix length of the subnet that all hosts share
	maxQueuedPackets = 4096    // per direction between two hosts
	maxPacketSize    = 1 << 16 // in bytes
	// maxQueueTime is the size of a router's buffer. A link drops a packet that would wait longer.
	maxQueueTime = 100 * time.Millisecond
)

// Switch forwards IPv4 packets between hosts. It does so in user space, because not every kernel can delay packets.
type Switch struct {
	wg sync.WaitGroup

	mu     sync.Mutex // guards the fields below, and each host's addr, disconnected and packetLimit
	hosts  []*Host
	queues map[route]chan delayedPacket
	delay  func(from, to *Host) time.Duration

	bitsPerSecond int                 // in each direction between two hosts; 0 is unlimited
	loss          float64             // the probability that a packet is dropped
	busyUntil     map[route]time.Time // when the packets in a queue will have been sent
}

// route identifies one direction of the link between two hosts.
type route struct{ from, to *Host }

// delayedPacket is a packet that is queued until its delivery time.
type delayedPacket struct {
	deliverAt time.Time
	data      []byte
}

// Host is a network namespace that is connected to a Switch.
type Host struct {
	*Namespace
	tun          *os.File
	addr         netip.Addr
	disconnected bool
	packetLimit  int // the size of the largest packet that reaches the host; 0 is unlimited
}

// NewSwitch returns a switch with no hosts and no delay.
func NewSwitch() *Switch {
	return &Switch{
		queues:    map[route]chan delayedPacket{},
		delay:     func(_, _ *Host) time.Duration { return 0 },
		busyUntil: map[route]time.Time{},
	}
}

// Add creates a host with the IP address addr and connects it to the switch.
func (s *Switch) Add(addr string) (*Host, error) {
	ns, err := NewNamespace()
	if err != nil {
		return nil, err
	}
	h := &Host{Namespace: ns}
	if err := ns.Do(h.openTUN); err != nil {
		ns.Close()
		return nil, err
	}
	s.mu.Lock()
	s.hosts = append(s.hosts, h)
	s.mu.Unlock()
	s.wg.Go(func() { s.forwardPackets(h) })
	if err := h.Run("ip link set lo up", "ip link set "+deviceName+" up"); err != nil {
		return nil, err
	}
	return h, s.Move(h, addr)
}

// openTUN creates the host's TUN device, through which the switch reads and writes the host's packets.
func (h *Host) openTUN() error {
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("open /dev/net/tun: %w", err)
	}
	ifreq, err := unix.NewIfreq(deviceName)
	if err == nil {
		ifreq.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
		err = unix.IoctlIfreq(fd, unix.TUNSETIFF, ifreq)
	}
	if err != nil {
		return errors.Join(fmt.Errorf("make a network device: %w", err), unix.Close(fd))
	}
	h.tun = os.NewFile(uintptr(fd), deviceName)
	return nil
}

// Move replaces the IP address of h with addr.
func (s *Switch) Move(h *Host, addr string) error {
	newAddr, err := netip.ParseAddr(addr)
	if err != nil {
		return err
	}
	addAddress := fmt.Sprintf("ip addr add %s/%d dev %s", addr, prefixLength, deviceName)
	if err := h.Run("ip addr flush dev "+deviceName, addAddress); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	h.addr = newAddr
	return nil
}

// Addr returns the current IP address of h.
func (s *Switch) Addr(h *Host) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return h.addr.String()
}

// SetDisconnected disconnects h from the switch, or reconnects it if disconnected is false.
func (s *Switch) SetDisconnected(h *Host, disconnected bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	h.disconnected = disconnected
}

// SetDelay sets the function that returns the one-way delay between two hosts. The switch calls f with its lock held,
// so f must not call the switch.
func (s *Switch) SetDelay(f func(from, to *Host) time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.delay = f
}

// SetLimits limits the bandwidth in each direction between two hosts, and drops packets with the probability loss.
func (s *Switch) SetLimits(bitsPerSecond int, loss float64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.bitsPerSecond, s.loss = bitsPerSecond, loss
}

// DropLargePackets drops the packets to h that have more than limit bytes, as a tunnel with a wrong MTU does.
func (s *Switch) DropLargePackets(h *Host, limit int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	h.packetLimit = limit
}

// forwardPackets forwards every packet that a host sends, until the host's device is closed.
func (s *Switch) forwardPackets(from *Host) {
	buf := make([]byte, maxPacketSize)
	for {
		n, err := from.tun.Read(buf)
		if err != nil {
			return
		}
		s.enqueuePacket(from, buf[:n])
	}
}

// enqueuePacket queues a packet for its destination. It drops the packet if it is not IPv4, no host has the destination
// address, either host is disconnected, the link loses it, or the queue is full.
func (s *Switch) enqueuePacket(from *Host, data []byte) {
	if len(data) < 20 || data[0]>>4 != 4 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	dest := netip.AddrFrom4([4]byte(data[16:20]))
	i := slices.IndexFunc(s.hosts, func(h *Host) bool { return h.addr == dest })
	if i < 0 || from.disconnected || s.hosts[i].disconnected {
		return
	}
	to := s.hosts[i]
	sentAt, ok := s.transmitLocked(route{from, to}, len(data))
	if !ok {
		return
	}
	queue := s.queues[route{from, to}]
	if queue == nil {
		queue = make(chan delayedPacket, maxQueuedPackets)
		s.queues[route{from, to}] = queue
		s.wg.Go(func() { deliverPackets(queue, to.tun) })
	}
	select {
	case queue <- delayedPacket{sentAt.Add(s.delay(from, to)), slices.Clone(data)}:
	default:
	}
}

// transmitLocked returns when a packet of the given size will have been sent over r, or false if the link drops it.
func (s *Switch) transmitLocked(r route, size int) (sentAt time.Time, ok bool) {
	now := time.Now()
	wait := max(s.busyUntil[r].Sub(now), 0)
	isTooLarge := r.to.packetLimit > 0 && size > r.to.packetLimit
	if isTooLarge || wait > maxQueueTime || rand.Float64() < s.loss {
		return time.Time{}, false
	}
	if s.bitsPerSecond > 0 {
		wait += time.Duration(8*size) * time.Second / time.Duration(s.bitsPerSecond)
	}
	s.busyUntil[r] = now.Add(wait)
	return s.busyUntil[r], true
}

// deliverPackets writes the queued packets to tun in order, each at its delivery time.
func deliverPackets(queue <-chan delayedPacket, tun *os.File) {
	for p := range queue {
		time.Sleep(time.Until(p.deliverAt))
		_, _ = tun.Write(p.data) // a device that is down drops packets
	}
}

// Close stops the switch and closes its hosts. All processes on the hosts must have exited first.
func (s *Switch) Close() {
	s.mu.Lock()
	hosts, queues := s.hosts, s.queues
	s.hosts, s.queues = nil, nil // packets sent from now on are dropped
	s.mu.Unlock()
	for _, queue := range queues {
		close(queue)
	}
	for _, h := range hosts {
		h.tun.Close()
		h.Namespace.Close()
	}
	s.wg.Wait()
}
