package doctor

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/saltclient"
)

// If a machine fails the ping because of its master or a duplicate key, the check names that cause.
func TestCheckMachineExplainsFailedPing(t *testing.T) {
	healthy := saltclient.Health{Version: "3007.14", Minions: 2}
	silent := saltclient.MasterState{Name: "salt01", Health: healthy, NoMinionReplies: true}
	newKey := silent
	newKey.KeyChanged = true
	responsive := saltclient.MasterState{Name: "salt02", Health: healthy}
	keys := map[string][]byte{"salt01": []byte("key")}
	for name, tt := range map[string]struct {
		info        machineInfo
		masters     []saltclient.MasterState
		wantMachine string // prefix of the machine's check
		wantMasters string // prefix of the masters' check
	}{
		"it alone": {machineInfo{}, []saltclient.MasterState{responsive},
			"fail ping: minion web-2 does not answer test.ping within 6s: is salt-minion running there?", ""},
		"renamed": {machineInfo{SameKey: []string{"web-9"}}, []saltclient.MasterState{responsive},
			"fail ping: minion web-2 does not answer, and web-9 has the same key: both names are one machine", ""},
		"it answers before the ping fails": {machineInfo{Up: true, PingErr: saltclient.ErrOutcomeUnknown},
			[]saltclient.MasterState{responsive}, "ok ping: answers", ""},
		"none answers": {machineInfo{}, []saltclient.MasterState{silent},
			"fail ping: minion web-2 does not answer test.ping within 6s: salt01 works, but none of its minions " +
				"answers", "fail minions: salt01 works, but"},
		"new key": {machineInfo{}, []saltclient.MasterState{newKey},
			"fail ping: minion web-2 does not answer test.ping within 6s: salt01 has a new key",
			"fail minions: salt01 has a new key, and minions refuse a master whose key has changed: " +
				"delete minion_master.pub"},
		"another is well": {machineInfo{}, []saltclient.MasterState{newKey, responsive},
			"fail ping: minion web-2 does not answer test.ping within 6s: salt01 has a new key",
			"warn minions: salt01 has a new key"},
	} {
		t.Run(name, func(t *testing.T) {
			var f findings
			tt.info.ID = "web-2"
			tt.info.AcceptedKeys = keys
			tt.info.SilentMaster = findMasterWithSilentMinions(keys, tt.masters)
			f.checkMachine(&tt.info, "/w", time.Now(), true)
			f.checkMasters(tt.masters)
			h := api.Health{Checks: f.Findings}
			assertHasPrefixes(t, checkLines(&h, "web-2"), tt.wantMachine)
			assertHasPrefixes(t, checkLines(&h, ""), tt.wantMasters)
		})
	}
	bothKeys := map[string][]byte{"salt01": []byte("key"), "salt02": []byte("key")}
	if master := findMasterWithSilentMinions(bothKeys, []saltclient.MasterState{silent, responsive}); master != nil {
		t.Errorf("a minion of two masters was attributed to %s alone", master.Name)
	}
}

func TestMastersWithEquallyManyButDifferentKeys(t *testing.T) {
	var f findings

	f.checkMastersShareKeys(map[string][]string{"salt01": {"a", "b"}, "salt02": {"a", "c"}, "separate": {"x", "y"}})

	want := []string{
		"salt01 lacks the key of c, which salt02 has accepted",
		"salt02 lacks the key of b, which salt01 has accepted",
	}
	lines := checkLines(&api.Health{Checks: f.Findings}, "")
	if !slices.EqualFunc(lines, want, strings.Contains) {
		t.Errorf("got %q, want %q", lines, want)
	}
}
