// Package launchers connects a node to machines. It uses the Salt master on the node's own host, salt-api endpoints,
// and the masters on other nodes' hosts. With the local launcher, it simulates the machines on this host instead.
//
// The main type is [Connections]. [Connections.Run] owns the goroutines that serve this host's master and monitor all
// masters. The package does not contact Salt until the active settings select it.
package launchers
