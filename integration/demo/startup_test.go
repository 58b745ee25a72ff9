//go:build system

package demo

import (
	"path/filepath"
	"syscall"
	"testing"
)

// On an overloaded host, the nodes can lose their leader while the demo restores its sample history. The test pauses
// two nodes at that moment, until the restore has failed.
func TestDemoRetriesRestoreWithoutLeader(t *testing.T) {
	t.Parallel()
	d := startDemo(t)
	d.waitFor("the restore", func() bool {
		files, _ := filepath.Glob(d.dir + "/*/n1/restore-*.tmp")
		return len(files) > 0 || d.hasPrinted(readyMessage)
	})
	others := append(d.nodePIDs("--name n2"), d.nodePIDs("--name n3")...)
	if len(others) != 2 {
		t.Fatalf("processes of n2 and n3 = %v, want 2", others)
	}
	d.signal(syscall.SIGSTOP, others...)
	// The demo is ready instead if it finished before the nodes were paused.
	d.waitFor("a retry", func() bool {
		return d.hasPrinted("Trying again") || d.hasPrinted(readyMessage) || d.hasExited()
	})
	d.signal(syscall.SIGCONT, others...)
	d.waitUntilReady()
	t.Log(d.output())
	assertContains(t, "the failing jobs", d.mustRunInShell("spctl jobs --failing"), "backup-orders")
	d.interrupt()
	d.assertExitCode(0)
	d.assertCleanedUp()
}
