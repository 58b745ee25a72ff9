package sim

import (
	"bytes"
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/fsm"
)

// The files have changed since the backup, and the leader dies before it can activate them again.
func TestFilesReplaceRestoredConfigAfterLeaderDeath(t *testing.T) {
	keyring, keyFile := newClusterKey(t)
	dir := memoryTempDir(t)
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, newScenarioPlan(3, []testJob{deployJob()}), keyring, keyFile, dir)
		w.startNodes()
		defer w.shutdown()
		w.sleep(10 * time.Second)
		leader, survivor := w.lastLeader.Load(), w.follower()
		w.onPropose.Store(new(func(cmd fsm.Command) error {
			if cmd.Code() == fsm.CodeRestore && w.lastLeader.Load() == leader {
				w.injectEvent(event{kind: "power-leader", duration: time.Minute})
			}
			return nil
		}))

		err := w.operator.withClient(survivor, time.Minute, func(ctx context.Context, c *client.Client) error {
			var backup bytes.Buffer
			if err := c.SaveSnapshot(ctx, &backup, false, false); err != nil {
				return err
			}
			// After a single edit, the nodes would know that their files are based on the backup's.
			w.writeMaintenanceOnAllNodes("m1")
			w.writeMaintenanceOnAllNodes("m2")
			_, err := c.RestoreSnapshot(ctx, &backup, false, false)
			return err
		})
		if err != nil {
			t.Fatal(err)
		}

		areActive := w.waitFor(20*time.Second, "the files to be active", func() bool {
			view := survivor.proc.Load().state.View()
			return view.Epoch() == 2 && len(view.Revision().Maintenance.Machines) == 1
		})
		if !areActive || w.lastLeader.Load() == leader {
			t.Errorf("no new leader has activated the files: %q", w.configProblems(w.lastLeader.Load()))
		}
	})
}

func (w *world) writeMaintenanceOnAllNodes(machine string) {
	w.files.mu.Lock()
	w.files.maintenanceMachine = machine
	for _, n := range w.nodes {
		w.files.writeCurrent(n)
	}
	w.files.mu.Unlock()
	w.sleep(configReadDelay)
}
