package launchers

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/saltclient"
)

func TestMasterStatus(t *testing.T) {
	healthy := saltclient.Health{Version: "3007.14", ResponseTime: time.Millisecond, Minions: 2}
	silent := saltclient.MasterState{Name: "silent", Health: healthy, NoMinionReplies: true}
	for name, test := range map[string]struct {
		states         []saltclient.MasterState
		problem, notes string // expected for the first master
	}{
		"works": {states: []saltclient.MasterState{{Name: "a", Health: healthy}}},
		"before its answer": {
			states: []saltclient.MasterState{{Name: "a", IsUnchecked: true}}, problem: "a: not asked yet",
		},
		"fails": {
			states: []saltclient.MasterState{{Name: "a", ErrText: "down", Err: errors.New("down")}}, problem: "down",
		},
		"nobody hears it": {
			states:  []saltclient.MasterState{silent},
			problem: "silent answers, but none of its minions respond (accepted keys: 2)",
		},
		"they hear another": {
			states: []saltclient.MasterState{silent, {Name: "a", Health: healthy}},
			notes:  "no minion answers through it",
		},
		"the other one is down": {
			states: []saltclient.MasterState{silent, {Name: "a", ErrText: "down"}}, problem: "silent answers, but",
		},
	} {
		got := toAPIMasters(test.states)
		flagMastersWithSilentMinions(got)
		if m := got[0]; !strings.HasPrefix(m.Problem, test.problem) || (m.Problem == "") != (test.problem == "") ||
			m.Notes != test.notes {
			t.Errorf("%s: unexpected problem %q or notes %q", name, m.Problem, m.Notes)
		}
	}
}
