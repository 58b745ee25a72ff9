// Package launch tests how wrappers are started on real minions. It covers the contents of the publication, the
// installation of the wrapper, and the wrapper's authentication with the minion's key.
//
// The package contains only tests, which need the build tag "system" and SALT_RIG (see "make integration"). Every
// goroutine belongs to the test that starts it.
package launch
