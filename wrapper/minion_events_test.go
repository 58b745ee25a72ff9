package wrapper

import (
	"io"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/internal/test/await"
)

func TestAwaitReloadEvent(t *testing.T) {
	for _, tc := range []struct {
		name, events string
		want         bool
	}{
		{name: "pillar refresh", events: "\x82\xa4body\xc4\x11pillar_refresh\n\n\x80", want: true},
		{name: "end of a refresh", events: "a\n\n\x80/salt/minion/minion_pillar_refresh_complete\n\n\x80", want: true},
		{name: "across the buffer's end", events: strings.Repeat("x", 4090) + "grains_refresh\n\n", want: true},
		{name: "a job's return", events: "_return\n\n\xb7saltutil.refresh_pillar\xafpkg_refresh_db\n"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			conn, minion := net.Pipe()
			go func() {
				_, _ = io.WriteString(minion, tc.events) // fails if the reader has seen enough
				minion.Close()
			}()

			if got := awaitReloadEvent(t.Context(), conn); got != tc.want {
				t.Errorf("got %t, want %t", got, tc.want)
			}
		})
	}
}

func TestMinionRestartCountsAsReload(t *testing.T) {
	dir := t.TempDir()
	listener, err := net.Listen("unix", filepath.Join(dir, "minion_event_0123_pub.ipc"))
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	reloaded := watchMinionReloads(t.Context(), dir)
	conn, err := listener.Accept()
	if err != nil {
		t.Fatal(err)
	}

	conn.Close()

	await.Receive(t, "the report of the restart", reloaded)
}

func TestStandbyExitsAfterMinionReload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, _ := newStandbyFixture(t, 1, printThenExit("", 0, 0))
		reloaded := make(chan struct{})
		f.deps.MinionReloaded = reloaded
		f.withLock(func() { f.node("a").stay = true })
		f.start(t)
		time.Sleep(time.Minute)

		// While no master could start a replacement, the wrapper keeps accepting launches.
		reloaded <- struct{}{}
		time.Sleep(time.Minute)
		f.launch(f.node("a"), 1)
		f.waitForFinalUpdate(t, 1)

		f.withLock(func() { f.node("a").stay = false })
		f.waitForExit(t, 30*time.Second)
	})
}
