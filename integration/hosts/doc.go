// Package hosts simulates separate hosts for tests that run real processes. A [Host] is a network namespace whose
// address can change, a [Switch] forwards, delays and drops packets between hosts, and a [NameServer] is a DNS server
// that can be taken down. The package's own tests run clusters on such hosts. All of this needs root.
//
// A [Namespace] is anonymous, and is kept alive by a process that exits with the test process. It therefore leaves
// nothing behind and can't collide with another test run. Switch and NameServer own their goroutines, and their Close
// methods wait for them.
package hosts
