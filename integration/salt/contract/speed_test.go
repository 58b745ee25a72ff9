//go:build system

package contract

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/integration/salt/saltrig"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/saltclient"
)

// The tests in this file require a minimum speed, so integration/salt/run runs them alone.

// This test covers what the contract suite does not, such as a failure of the bridge process itself.
func TestBridgeOnRealSalt(t *testing.T) {
	rig := saltrig.Start(t, saltrig.Options{Masters: 1, Minions: 3})
	bridge := startBridge(t, rig)
	t.Run("rates", func(t *testing.T) { testThroughput(t, bridge, rig.IDs()) })
	t.Run("restart", func(t *testing.T) { testBridgeRestart(t, bridge, rig) })
	t.Run("new nodegroup", func(t *testing.T) { testConfigReload(t, bridge, rig) })
}

// testThroughput checks that many concurrent publishes all succeed within a minute, and logs how fast the bridge
// resolves and publishes.
func testThroughput(t *testing.T, bridge *saltclient.Bridge, ids []string) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	const resolves, publishes, concurrency = 200, 200, 8
	start := time.Now()
	for range resolves {
		expression := saltclient.TargetExpression{Type: "compound", Text: []string{"G@role:web and not mn01"}}
		if _, err := bridge.Resolve(ctx, expression); err != nil {
			t.Fatal(err)
		}
	}
	perResolve := time.Since(start) / resolves
	var wg sync.WaitGroup
	slots := make(chan struct{}, concurrency)
	firstID := model.LaunchIDAt(time.Now())
	start = time.Now()
	for i := range publishes {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			publication := &saltclient.Publication{ID: firstID + model.LaunchID(i), Function: "test.ping",
				Target: saltclient.TargetExpression{Type: "list", Text: []string{ids[i%len(ids)]}}}
			if _, err := bridge.Publish(ctx, publication); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	rate := publishes / time.Since(start).Seconds()
	t.Logf("a compound is resolved in %s; %.0f publishes/s, %d side by side",
		perResolve.Round(10*time.Microsecond), rate, concurrency)
}

// Five concurrent expressions that each need the data of 5,000 minions must all resolve within the time that a run
// allows for one.
func TestBridgeMatchesThousands(t *testing.T) {
	rig := saltrig.Start(t, saltrig.Options{Masters: 1, Minions: 2})
	master, ids := rig.Masters[0], make([]string, 5000)
	key, err := os.ReadFile(filepath.Join(master.PKI, "minions", "mn01"))
	if err != nil {
		t.Fatal(err)
	}
	for i := range ids {
		ids[i] = fmt.Sprintf("played%04d", i)
		if err := os.WriteFile(filepath.Join(master.PKI, "minions", ids[i]), key, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if err := master.CopyCachedData("mn01", ids...); err != nil {
		t.Fatal(err)
	}
	bridge := startBridge(t, rig)
	allMinions := saltclient.TargetExpression{Type: "glob", Text: []string{"*"}}
	if _, err := bridge.Resolve(t.Context(), allMinions); err != nil {
		t.Fatal(err)
	}
	// The first round gets more time, because it reads the data of all minions.
	for i, limit := range []time.Duration{20 * time.Second, 10 * time.Second} {
		start := time.Now()
		var wg sync.WaitGroup
		conditions := []string{"I@tier:front", "G@os_family:*", "G@kernel:Linux", "P@n:1$", "S@127.0.0.0/8"}
		for _, condition := range conditions {
			wg.Go(func() {
				expression := saltclient.TargetExpression{
					Type: "compound",
					Text: []string{"G@role:web and " + condition},
				}
				got, err := bridge.Resolve(t.Context(), expression)
				if err != nil || len(got.Minions) != len(ids)+1 {
					t.Errorf("%s: matched %d minions, error %v; want all generated minions plus one",
						condition, len(got.Minions), err)
				}
			})
		}
		wg.Wait()
		elapsed := time.Since(start)
		t.Logf("time %d: five compounds on 5,002 minions in %s", i+1, elapsed.Round(time.Millisecond))
		if elapsed > limit {
			t.Errorf("matching took longer than %s", limit)
		}
	}
}
