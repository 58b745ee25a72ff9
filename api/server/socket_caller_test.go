package server

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
)

func TestSocketPeerNameComesFromDirectoryService(t *testing.T) {
	synctest.Test(t, testSocketPeerNameComesFromDirectoryService)
}

func testSocketPeerNameComesFromDirectoryService(t *testing.T) {
	dir := t.TempDir()
	script := "#!/bin/sh\n[ \"$*\" = 'passwd 1234500' ] && echo reports:x:1234500:1::/:/bin/sh || exit 2\n"
	if err := os.WriteFile(filepath.Join(dir, "getent"), []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir)

	for uid, want := range map[uint32]string{0: "root", 1234500: "reports", 1234501: "uid 1234501"} {
		if got := (&socketPeer{uid: uid}).name(t.Context()); got != want {
			t.Errorf("name of %d = %q, want %q", uid, got, want)
		}
	}
}
