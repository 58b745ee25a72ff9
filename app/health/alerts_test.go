package health

import (
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
)

func TestEachCauseIsOneAlert(t *testing.T) {
	for name, test := range map[string]struct {
		change func(f *Facts, m *api.ClusterMember, host *HostReport)
		kind   model.AlertKind
		text   string
	}{
		"full disk": {func(_ *Facts, m *api.ClusterMember, host *HostReport) {
			*host = HostReport{DiskFree: 1, DiskTotal: 100, Faults: []string{diskFullProblem}}
			m.UnfitReason = host.UnfitReason(true)
		}, model.AlertDisk, "Only 1 % of the disk of node n2 is free; the leader's disk"},
		"clock": {func(_ *Facts, m *api.ClusterMember, _ *HostReport) {
			m.ClockOffsetMillis = new(int64(9000))
		}, model.AlertHealth, "The clock of node n2 is 9s off"},
		"link": {func(f *Facts, m *api.ClusterMember, _ *HostReport) {
			f.Status.Members[0].UnfitReason = "has no reliable link to n2"
			m.UnfitReason = "has no reliable link to n1"
		}, model.AlertHealth, "link to n2; Node n2 has no reliable link to n1"},
		"fault without an alert of its own": {func(_ *Facts, _ *api.ClusterMember, host *HostReport) {
			host.Faults = []string{"the clock has jumped"}
		}, model.AlertHealth, "n2: the clock has jumped"},
		"second cluster that only a follower sees": {func(_ *Facts, _ *api.ClusterMember, host *HostReport) {
			host.MembershipFaults = []string{"both clusters start the jobs"}
		}, model.AlertHealth, "both clusters"},
		"Salt on a follower": {func(_ *Facts, _ *api.ClusterMember, host *HostReport) {
			host.SaltFault = "refused"
		}, model.AlertHealth, "n2 can't start jobs if it leads: refused"},
		"Salt everywhere": {func(f *Facts, _ *api.ClusterMember, host *HostReport) {
			host.SaltFault = "silent"
			f.SaltFault = "silent"
			f.Masters = []api.SaltMaster{{Name: "a", Problem: "silent", Silent: true}}
		}, model.AlertSalt, "No machine can be reached: silent"},
	} {
		t.Run(name, func(t *testing.T) {
			members := []api.ClusterMember{
				{ID: "1", Name: "n1", Voter: true, Leader: true},
				{ID: "2", Name: "n2", Voter: true},
			}
			facts := Facts{Status: &api.Cluster{Leader: "n1", Voters: 2, Members: members}}
			var host HostReport
			test.change(&facts, &members[1], &host)
			facts.Hosts = map[string]HostReport{"1": {DiskFree: 5, DiskTotal: 100}, "2": host} // n1 only has a warning

			got := AlertsOf(facts.Check().Checks)

			if len(got) != 1 || got[0].Kind != test.kind || !strings.Contains(got[0].Text, test.text) {
				t.Errorf("alerts = %+v, want one of the kind %s with %q", got, test.kind, test.text)
			}
		})
	}
}

func TestEachNodeHasItsOwnAlerts(t *testing.T) {
	facts := Facts{Status: &api.Cluster{Leader: "n1"}, Hosts: map[string]HostReport{}}
	for _, name := range []string{"n1", "n2"} {
		facts.Hosts[name] = HostReport{DiskTotal: 100, Faults: []string{"x"}, SaltFault: "refused"}
		facts.Status.Members = append(facts.Status.Members, api.ClusterMember{
			ID: name, Name: name, Voter: true, UnfitReason: behindLeader,
			Diverged: true, ClockOffsetMillis: new(int64(-9000)),
		})
	}

	alerts := AlertsOf(facts.Check().Checks)

	if len(alerts) != 12 {
		t.Errorf("alerts = %+v, want six for each node", alerts)
	}
	for _, a := range alerts {
		bySilence := IsConcealed(a, []model.Alert{{Kind: model.AlertNode, Name: "n2"}})
		bySalt := IsConcealed(a, []model.Alert{{Kind: model.AlertSalt}})
		if bySilence != strings.HasSuffix(a.Name, "n2") || bySalt != strings.HasSuffix(a.Text, "refused") {
			t.Errorf("%+v is concealed by a silent n2: %t; by an outage of Salt: %t", a, bySilence, bySalt)
		}
	}
}
