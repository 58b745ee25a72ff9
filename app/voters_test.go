package app

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/test/await"
)

// voterMessages returns the types of the messages about too few voters that were due to the channels.
func voterMessages(a *App) (types []model.EventType) {
	for _, e := range a.state.View().RecentAlertEvents() {
		if e.State == string(model.AlertVoters) {
			types = append(types, e.Type)
		}
	}
	return types
}

// A dead node is removed and never replaced. Both others restart during the hour.
func TestShrunkClusterIsReportedAfterAnHour(t *testing.T) {
	withCluster(t, nil, func(tc *testCluster) {
		configure := func(settings string) {
			for _, name := range nodeNames {
				tc.writeConfig(name, "saltpeter_config: {launcher: local, notify: [ops]"+settings+"}\n"+
					"saltpeter_notify: {ops: {webhook_file: "+tc.dir+"/missing}}")
			}
		}
		expectAfter := func(d time.Duration, want ...model.EventType) {
			time.Sleep(d)
			if got := voterMessages(tc.leader()); !slices.Equal(got, want) {
				tc.t.Fatalf("messages = %v, want %v", got, want)
			}
		}
		configure("")
		time.Sleep(10 * time.Second)
		tc.stop("c")
		time.Sleep(10 * time.Second)

		if _, err := tc.leader().members.Remove(tc.t.Context(), model.Actor{}, "n-c", false); err != nil {
			tc.t.Fatal(err)
		}

		expectAfter(time.Minute)
		for _, name := range []string{"a", "b"} {
			tc.stop(name)
			tc.clockOffsets[name].Store(int64(55 * time.Minute))
		}
		tc.start("a")
		tc.start("b")
		expectAfter(3 * time.Minute)
		expectAfter(3*time.Minute, model.EventAlertRaised)
		configure(", min_voters: 2")
		expectAfter(2*time.Minute, model.EventAlertRaised, model.EventAlertEnded)
	})
}

// rename restarts a node under another name, and waits until all nodes know it by that name.
func (tc *testCluster) rename(id, name string) {
	tc.stop(id)
	tc.adjustOptions = func(_ string, o *Options) { o.Node.Name = name }
	tc.start(id)
	for _, node := range tc.nodes {
		await.True(tc.t, "the new name of "+id, func() bool { return node.roster.NameOf(id) == name })
	}
}

func TestMembersSwapNames(t *testing.T) {
	withCluster(t, nil, func(tc *testCluster) {
		hasWarning := func() bool {
			health, _ := tc.leader().members.Health(tc.t.Context())
			return strings.Contains(fmt.Sprint(health.Checks), "two members have this name")
		}

		tc.rename("c", "n-b")

		await.True(tc.t, "a warning about the name", hasWarning)
		_, err := tc.leader().members.Remove(tc.t.Context(), model.Actor{}, "n-b", true)
		if err == nil || !strings.Contains(err.Error(), "several members") {
			tc.t.Errorf("removal = %v, want a refusal of the ambiguous name", err)
		}

		tc.rename("b", "n-c")

		await.True(tc.t, "the end of the warning", func() bool { return !hasWarning() })
	})
}
