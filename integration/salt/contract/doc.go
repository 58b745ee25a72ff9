// Package contract runs the salttest contract suite against real Salt. It checks that the bridge and the salt-api
// client in saltclient satisfy the contract, including while the master is killed or paused.
//
// The package contains only tests, which need the build tag "system" and SALT_RIG (see "make integration"). Every
// goroutine belongs to the test that starts it.
package contract
