package demo

import (
	"errors"
	"net"
	"slices"
	"strconv"
	"syscall"
)

// AvoidTakenPorts replaces each default port that another program uses. isGiven reports whether the user has set a
// flag.
func (opts *Options) AvoidTakenPorts(isGiven func(flag string) bool) {
	chosen := []int{opts.APIPort, opts.WrapperPort, opts.NodePort, opts.GossipPort}
	ports := []*int{&opts.APIPort, &opts.WrapperPort, &opts.NodePort, &opts.GossipPort}
	for i, flag := range []string{"port", "wrapper-port", "node-port", "gossip-port"} {
		for !isGiven(flag) && opts.isPortTaken(*ports[i]) {
			for slices.Contains(chosen, *ports[i]) {
				*ports[i]++
			}
			chosen = append(chosen, *ports[i])
		}
	}
}

// isPortTaken reports whether a port is in use on any of the demo's addresses.
func (opts *Options) isPortTaken(port int) bool {
	addresses := append(opts.nodeAddresses(port), net.JoinHostPort(opts.Subnet+".1", strconv.Itoa(port)))
	return slices.ContainsFunc(addresses, func(address string) bool {
		tcp, tcpErr := net.Listen("tcp", address)
		if tcpErr == nil {
			tcp.Close()
		}
		udp, udpErr := net.ListenPacket("udp", address)
		if udpErr == nil {
			_ = udp.Close() // nothing was sent
		}
		return errors.Is(errors.Join(tcpErr, udpErr), syscall.EADDRINUSE)
	})
}
