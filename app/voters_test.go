package app

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/app/member"
)

// voterMessages returns the types of the messages about too few voters that were due to the channels.
func voterMessages(a *App) (types []saltpeter.EventType) {
	for _, e := range a.state.View().Told() {
		if e.State == string(saltpeter.AlertVoters) {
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
		expectAfter := func(d time.Duration, want ...saltpeter.EventType) {
			time.Sleep(d)
			if got := voterMessages(tc.leader()); !slices.Equal(got, want) {
				tc.t.Fatalf("messages = %v, want %v", got, want)
			}
		}
		configure("")
		time.Sleep(10 * time.Second)
		tc.stop("c")
		time.Sleep(10 * time.Second)

		if _, err := tc.leader().members.Remove(tc.t.Context(), saltpeter.Actor{}, "n-c", false); err != nil {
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
		expectAfter(3*time.Minute, saltpeter.EventAlertRaised)
		configure(", min_voters: 2")
		expectAfter(2*time.Minute, saltpeter.EventAlertRaised, saltpeter.EventAlertEnded)
	})
}

func TestMemberCannotTakeAnothersName(t *testing.T) {
	withCluster(t, nil, func(tc *testCluster) {
		time.Sleep(10 * time.Second)
		tc.stop("c")
		tc.adjustOptions = func(_ string, o *Options) { o.Node.Name = "n-b" }

		tc.start("c")
		time.Sleep(20 * time.Second)

		if name := tc.nodes["a"].roster.NameOf("c"); name != "n-c" {
			tc.t.Errorf("the others know the node as %s, want n-c", name)
		}
		health, _ := tc.nodes["c"].members.Health(tc.t.Context())
		if text := fmt.Sprint(health.Checks); !strings.Contains(text, "two members have this name") {
			tc.t.Errorf("health = %s, want a warning about the name", text)
		}
		_, err := tc.nodes["c"].admitter.Remove(tc.t.Context(), member.AdminRequest{Node: "n-b"})
		if err == nil || !strings.Contains(err.Error(), "several members") {
			tc.t.Errorf("removal = %v, want a refusal of the ambiguous name", err)
		}
	})
}
