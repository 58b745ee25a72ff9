package app

import (
	"context"
	"os"
	"testing"
	"uuid"

	"github.com/syscollective/saltpeter/app/ingest"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/test/await"
	"github.com/syscollective/saltpeter/scheduler"
)

// startNode creates a node and runs it in the background. The returned function stops and closes the node.
func startNode(t *testing.T, opts Options) (*App, func()) {
	t.Helper()
	opts.Hooks.DiskSpace = halfFullDisk
	a, err := New(opts)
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

// Targets that a recovered node knows as launched may have run long ago under the lost majority, so they must not get a
// grant. The node must also admit no members before the new epoch begins.
func TestRecoveredNodeRejectsRequestsBeforeNewEpoch(t *testing.T) {
	dir, node := setUpNode(t)
	text := "saltpeter_config: {launcher: local, auth: none, silence_to_ping: 10m, start_window: 15m}\n" +
		"j: {schedule: '0 0 1 1 *', targets: m1, command: 'true'}\n"
	if err := os.WriteFile(dir+"/config/a.yaml", []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.MkdirAll(node.DataDir, 0o700); err != nil {
		t.Fatal(err)
	}
	editIdentity(t, node.DataDir, func(id map[string]any) {
		id["node_id"] = uuid.NewV4().String()
		id["cluster_id"] = uuid.NewV4().String()
		id["several"] = true
		id["found"] = true
	})
	opts := Options{Node: node}
	opts.Hooks.WrapLauncher = func(l scheduler.Launcher) scheduler.Launcher { return fakeLauncher{l} }
	a, stop := startNode(t, opts)
	await.True(t, "the files to be active", func() bool { _, ok := a.state.View().Job("j"); return ok })
	run, err := a.apiBackend.Start(t.Context(), model.Actor{Name: "tester"},
		model.StartRequest{Job: "j", IdempotencyKey: "k"})
	if err != nil {
		t.Fatal(err)
	}
	ref := model.TargetRef{Run: run.Num}
	target := func(a *App) model.Target { got, _ := a.state.View().Target(ref); return got }
	await.True(t, "the launch", func() bool { return target(a).State == model.Launched })
	launch, epoch := target(a).Launch, a.state.View().Epoch()
	stop()

	// This is the state that "saltpeter recover" leaves behind.
	editIdentity(t, node.DataDir, func(id map[string]any) { id["recovered"] = true })
	a, stop = startNode(t, opts)
	defer stop()
	if _, err := a.admitter.ValidateJoin(t.Context(), cluster.JoinRequest{ID: "late", Name: "late"}); err == nil {
		t.Error("a join was accepted before the new epoch")
	}
	client := ingest.LeaderClient{Peers: a.peers, OnHeartbeats: a.resendPendingKills}
	wrapperInfo := model.WrapperInfo{Launch: launch, Machine: "m1", BootID: "b"}
	request := model.GrantRequest{Wrapper: wrapperInfo, Ref: ref, Nonce: model.Nonce{9}, RequestNum: 1}
	var got model.GrantResponse
	// Start waits for a leader, and so is the first request that the leader gets. But it waits only for seconds.
	await.True(t, "a leader", func() bool {
		got, err = client.Start(await.Context(t), request)
		return model.CodeOf(err) != model.CodeNoLeader
	})
	if err != nil || got.Granted {
		t.Errorf("Start by a wrapper of the old epoch = %+v, %v, want no grant", got, err)
	}
	if newEpoch := a.state.View().Epoch(); newEpoch != epoch+1 || target(a).State != model.Lost {
		t.Errorf("epoch %d after %d, target %s, want the next epoch and a lost target",
			newEpoch, epoch, target(a).State)
	}
}
