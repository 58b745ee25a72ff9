// Package salt tests whole clusters against real Salt. The nodes run as processes next to real masters, and real
// minions start the real wrapper. Like the crash point tests, these tests check the outcome by comparing the commands'
// execution logs with the replicated state.
//
// The package contains only tests, which need the build tag "system" and SALT_RIG (see "make integration"). Most of
// them use a testEnv. Every goroutine belongs to the test that starts it.
package salt
