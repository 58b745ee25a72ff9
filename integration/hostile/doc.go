// Package hostile tests a cluster against a machine that floods it with messages. Three real nodes run on small disks,
// and one machine's wrapper is replaced by a client that ignores the protocol's rules. Runs on other machines must
// continue, and the stored data must stay within the limits in docs/limits.md.
//
// The package contains only a test, which needs the build tag "system". Every goroutine belongs to that test.
package hostile
