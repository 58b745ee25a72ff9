package doctor

import (
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/app/health"
)

func TestDiagnosisNamesDeadNodesAndDamagedFiles(t *testing.T) {
	status := api.Cluster{Members: []api.ClusterMember{
		{Name: "n1", State: "unreachable"}, {ID: "2", Name: "n2"},
	}}
	var f findings

	f.checkNodeLinks(&status)
	f.checkNodeFiles(&status, map[string]health.HostReport{"2": {DamagedFiles: []string{"/data/1.seg"}}})

	got := f.Findings
	if len(got) != 2 || !strings.Contains(got[0].Text, "n1") || !strings.Contains(got[1].Text, "/data/1.seg") {
		t.Errorf("findings = %+v, want one about n1 and one about the file", got)
	}
}
