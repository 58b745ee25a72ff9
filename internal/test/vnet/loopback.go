package vnet

import (
	"fmt"
	"math/rand/v2"
	"net"
)

// claimPort is where a test holds the last address of its part of the loopback network. Nothing else listens there.
const claimPort = 14999

// Loopback gives the first three numbers of loopback addresses ("127.3.7") that no other test of this host uses, for those that
// need real sockets: a test listens on the last of them as long as its process lives. It panics if it can't listen at all.
func Loopback() string {
	var err error
	for range 1000 {
		subnet := fmt.Sprintf("127.%d.%d", 2+rand.IntN(250), rand.IntN(250))
		var claim net.Listener
		if claim, err = net.Listen("tcp", fmt.Sprintf("%s.254:%d", subnet, claimPort)); err == nil {
			claims <- claim
			return subnet
		}
	}
	panic(fmt.Sprintf("vnet: no loopback addresses are free: %v", err))
}

// claims keeps the listeners from being collected, which would close them.
var claims = make(chan net.Listener, 10_000)
