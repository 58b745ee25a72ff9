package app

import (
	"context"
	"os"
	"testing"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/app/ingest"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/internal/uuid"
	"github.com/syscollective/saltpeter/scheduler"
)

// running runs a node until the function that it gives is called.
func running(t *testing.T, o Options) (*App, func()) {
	t.Helper()
	a, err := New(o)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- a.Run(ctx) }()
	return a, func() {
		t.Helper()
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
		if err := a.Close(); err != nil {
			t.Error(err)
		}
	}
}

// until waits for a condition on real sockets and disks.
func until(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for end := time.Now().Add(20 * time.Second); !ok(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("not within 20 s: %s", what)
		}
	}
}

// What a recovered node's record says was launched may have run long ago under the lost majority: nothing of it is granted, and
// nobody is admitted before the new epoch has begun.
func TestARecoveredNodeServesNobodyBeforeItsEpoch(t *testing.T) {
	dir, node := formNode(t)
	text := "saltpeter_config: {launcher: local, auth: none}\nj: {schedule: '0 0 1 1 *', targets: m1, command: 'true'}\n"
	if err := os.WriteFile(dir+"/config/a.yaml", []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.MkdirAll(node.DataDir, 0o700); err != nil {
		t.Fatal(err)
	}
	changeIdentity(t, node.DataDir, func(id map[string]any) {
		id["node_id"], id["cluster_id"], id["several"], id["found"] = uuid.New(), uuid.New(), true, true
	})
	o := Options{Node: node}
	o.Seams.Launcher = func(l scheduler.Launcher) scheduler.Launcher { return starting{l} }
	a, stop := running(t, o)
	until(t, "the files are in force", func() bool { _, ok := a.state.View().Job("j"); return ok })
	run, err := a.control.Start(t.Context(), saltpeter.Actor{Name: "tester"}, saltpeter.StartRequest{Job: "j", Key: "k"})
	if err != nil {
		t.Fatal(err)
	}
	ref := saltpeter.TargetRef{Run: run.Num}
	target := func(a *App) saltpeter.Target { got, _ := a.state.View().Target(ref); return got }
	until(t, "the run is launched", func() bool { return target(a).State == saltpeter.Launched })
	launch, epoch := target(a).Launch, a.state.View().Epoch()
	stop()

	changeIdentity(t, node.DataDir, func(id map[string]any) { id["recovered"] = true }) // as saltpeter recover leaves it
	a, stop = running(t, o)
	defer stop()
	if _, err := a.registrar.Vet(t.Context(), cluster.JoinRequest{ID: "late", Name: "late"}); err == nil {
		t.Error("another node is let in before the epoch")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	sight := saltpeter.WrapperInfo{Launch: launch, Machine: "m1", BootID: "b"}
	got, err := ingest.Link{Peers: a.peers, Alive: a.repeatKills}.Start(ctx, saltpeter.GrantRequest{Sight: sight, Ref: ref, Nonce: saltpeter.Nonce{9}, Ask: 1}) // it waits for a leader
	if err != nil || got.Granted {
		t.Errorf("a wrapper of the lost epoch was told %+v, %v", got, err)
	}
	if now := a.state.View().Epoch(); now != epoch+1 || target(a).State != saltpeter.Lost {
		t.Errorf("epoch %d after %d, the target is %s", now, epoch, target(a).State)
	}
}
