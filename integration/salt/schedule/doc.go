// Package schedule compares the jobs that "spctl import salt" writes with what Salt's own scheduler does: when it
// starts each entry, and which arguments it passes. It needs no master or minion, and never sets the clock.
//
// The package contains only tests, which need the build tag "system" and SALT_RIG (see "make integration"). Every
// goroutine belongs to the test that starts it.
package schedule
