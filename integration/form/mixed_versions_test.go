//go:build system

package form

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api/client"
)

// TestNewFeaturesWaitForOlderNode runs a cluster in which one node has an older version. Each feature that this version
// lacks must either be rejected with the node's name, or report that it needs the upgrade. All nodes must report the
// same events. After the upgrade, the same configuration files must take effect. SP_OLDER can name a released binary to
// use as the older version.
func TestNewFeaturesWaitForOlderNode(t *testing.T) {
	tc := newTestCluster(t)
	documents := make(chan struct{}, 1)
	searchServer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if req.URL.Path == "/_bulk" {
			select {
			case documents <- struct{}{}:
			default:
			}
		}
		w.WriteHeader(http.StatusServiceUnavailable)
	}))
	defer searchServer.Close()
	olderBinary := os.Getenv("SP_OLDER")
	if olderBinary == "" {
		olderBinary = tc.mustBuildOlder()
	}
	allAddrs := []string{tc.addr(1), tc.addr(2), tc.addr(3)}
	for i := 1; i <= 3; i++ {
		tc.Nodes[i-1].Bin = olderBinary
		tc.startNode(i, allAddrs...)
	}
	tc.initCluster()
	tc.waitHealthy(2)
	tc.waitForFirstTick()
	tc.restartWithBinary(1, "")
	tc.restartWithBinary(2, "")
	if tc.waitHealthy(1) == 3 { // as leader, node 3 would read the files by its older rules
		if _, err := tc.nodes[1].TransferLeader(t.Context(), "n1"); err != nil {
			t.Fatal(err)
		}
	}

	// The first release already had this setting.
	tc.writeExtraConfig("saltpeter_config: {elasticsearch: '" + searchServer.URL + "'}\n")
	tc.waitFor("the search server says what it waits for", func(ctx context.Context) (bool, error) {
		got, err := tc.nodes[1].Status(ctx)
		if err == nil &&
			(len(got.Value.Readers) != 1 || !strings.Contains(got.Value.Readers[0].Problem, "has to be upgraded")) {
			err = fmt.Errorf("%+v", got.Value.Readers)
		}
		return err == nil, err
	})
	tc.writeExtraConfig("saltpeter_config: {elasticsearch: '" + searchServer.URL + "', shadow: true}\n")
	tc.waitFor("a shadow is refused, as n3 does not know it", func(ctx context.Context) (bool, error) {
		got, err := tc.nodes[1].Reload(ctx, true)
		if err == nil && got.Value.InForce {
			t.Fatal("a configuration that an older member does not support was activated")
		}
		text := fmt.Sprint(got.Value.Problems)
		namesOldNode := strings.Contains(text, "node n3 ") && strings.Contains(text, "doesn't know shadow yet")
		return namesOldNode, cmp.Or(err, errors.New(text))
	})
	tc.assertPushRejected(2, "n3")
	tc.assertSameEvents()

	tc.restartWithBinary(3, "")
	tc.waitFor("the shadow notes what is due", func(ctx context.Context) (bool, error) {
		skips, err := tc.nodes[3].Skips(ctx, "tick", 0)
		if n := len(skips.Items); err == nil && (n == 0 || skips.Items[n-1].Reason != "shadow") {
			err = fmt.Errorf("%+v", skips.Items)
		}
		return err == nil, err
	})
	// End shadow mode, so that the job runs again.
	tc.writeExtraConfig("saltpeter_config: {elasticsearch: '" + searchServer.URL + "'}\n")
	select {
	case <-documents:
	case <-time.After(time.Minute):
		t.Error("no document was indexed within a minute after the upgrade")
	}
	tc.assertSameEvents()
}

var errStopReading = errors.New("enough")

// assertSameEvents checks that all nodes report the same events, up to the last event on node 1.
func (tc *testCluster) assertSameEvents() {
	tc.t.Helper()
	eventsByNode := map[int]string{}
	lastID := ""
	for i := 1; i <= 3; i++ {
		tc.waitFor(fmt.Sprintf("all events of n%d", i), func(ctx context.Context) (bool, error) {
			var events strings.Builder
			err := tc.nodes[i].Events(ctx, client.EventsAfter{Since: "0"}, func(e client.StreamEvent) error {
				fmt.Fprintf(&events, "%s %s %s %s\n", e.Event.ID, e.Event.Type, e.Event.Run, e.Event.State)
				if i > 1 && e.Event.ID == lastID {
					return errStopReading
				}
				if i == 1 {
					lastID = e.Event.ID
				}
				return nil
			})
			eventsByNode[i] = events.String()
			if i == 1 {
				return err == nil, err
			}
			return errors.Is(err, errStopReading), err
		})
	}
	if eventsByNode[1] == "" || eventsByNode[1] != eventsByNode[2] || eventsByNode[1] != eventsByNode[3] {
		tc.t.Errorf("the nodes' events are empty or differ:\n%s\n%s\n%s",
			eventsByNode[1], eventsByNode[2], eventsByNode[3])
	}
}
