package vnet

import (
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
)

// reservationPort is the port on which a test listens to reserve a loopback subnet. Nothing else uses this port.
const reservationPort = 14999

// ReserveLoopbackSubnet reserves a loopback subnet for a test that needs real sockets, and returns its first three
// octets, such as "127.3.7". It panics if no subnet is free.
//
// The reservation is a listener on the subnet's address .254, which keeps other tests on this host away until the
// process exits.
func ReserveLoopbackSubnet() string {
	var err error
	for range 1000 {
		subnet := fmt.Sprintf("127.%d.%d", 2+rand.IntN(250), rand.IntN(250))
		var reservation net.Listener
		if reservation, err = net.Listen("tcp", fmt.Sprintf("%s.254:%d", subnet, reservationPort)); err == nil {
			reservations <- reservation
			return subnet
		}
	}
	panic(fmt.Sprintf("vnet: no loopback addresses are free: %v", err))
}

// reservations holds the listeners that reserve loopback subnets. Without a reference to them, the garbage collector
// would close them.
var reservations = make(chan net.Listener, 10_000)

// FindFreePorts returns the first of count consecutive ports that are free on an address of a reserved subnet. Even
// there, a port is taken if another program listens on all addresses. It panics if it finds none.
func FindFreePorts(host string, count int) int {
	free := 0
	for port := 18888; port < 32768; port++ {
		listener, err := net.Listen("tcp", net.JoinHostPort(host, strconv.Itoa(port)))
		if err != nil {
			free = 0
			continue
		}
		listener.Close()
		free++
		if free == count {
			return port - count + 1
		}
	}
	panic("vnet: no ports are free on " + host)
}

// PortFlags returns the flags that give a node four consecutive ports: for the API, wrappers, nodes and gossip.
func PortFlags(first int) (flags []string) {
	for i, flag := range []string{"-p", "-w", "--node-port", "--gossip-port"} {
		flags = append(flags, flag, strconv.Itoa(first+i))
	}
	return flags
}
