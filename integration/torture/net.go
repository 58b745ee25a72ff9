package main

import (
	"fmt"

	"github.com/syscollective/saltpeter/integration/hosts"
)

// network is the network namespace of one node. A bridge connects it to those of the other nodes.
type network struct{ *hosts.Namespace }

const bridgeName = "br0"

// nodeAddress returns the IP address with index i in the nodes' subnet.
func nodeAddress(i int) string { return fmt.Sprintf("10.99.0.%d", i+1) }

// createBridge creates the bridge that connects the nodes, in this program's own network namespace.
func createBridge() error {
	return hosts.Run("ip link set lo up", "ip link add "+bridgeName+" type bridge", "ip link set "+bridgeName+" up")
}

// connect attaches the network namespace of node i to the bridge, and assigns addr. It also creates the firewall chains
// that the partition method uses.
func (n *network) connect(i int, addr string) error {
	port := fmt.Sprintf("port%d", i+1)
	err := hosts.Run(
		fmt.Sprintf("ip link add %s type veth peer name eth0 netns %d", port, n.Pid()),
		fmt.Sprintf("ip link set %s master %s up", port, bridgeName),
	)
	if err != nil {
		return err
	}
	if err := n.setAddress(addr); err != nil {
		return err
	}
	return n.Run("ip link set lo up",
		"nft add table inet torture",
		"nft add chain inet torture from { type filter hook input priority 0 ; }",
		"nft add chain inet torture to { type filter hook output priority 0 ; }")
}

// setAddress replaces the node's IP address. The MAC address is derived from the IP address, so that no ARP cache holds
// a stale entry.
func (n *network) setAddress(addr string) error {
	var lastOctet int
	if _, err := fmt.Sscanf(addr, "10.99.0.%d", &lastOctet); err != nil {
		return fmt.Errorf("address %s: %w", addr, err)
	}
	return n.Run("ip link set eth0 down", "ip addr flush dev eth0",
		fmt.Sprintf("ip link set eth0 address 02:00:0a:63:00:%02x", lastOctet),
		"ip addr add "+addr+"/24 dev eth0", "ip link set eth0 up")
}

// partition drops the node's incoming packets, its outgoing packets or both, until heal is called.
func (n *network) partition(dropIncoming, dropOutgoing bool) error {
	if dropIncoming {
		if err := n.Run("nft add rule inet torture from iifname eth0 drop"); err != nil {
			return err
		}
	}
	if dropOutgoing {
		return n.Run("nft add rule inet torture to oifname eth0 drop")
	}
	return nil
}

func (n *network) heal() error { return n.Run("nft flush table inet torture") }
