package vnet

import (
	"fmt"
	"math/rand/v2"
	"net"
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
