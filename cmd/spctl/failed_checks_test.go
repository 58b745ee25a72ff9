package main

import (
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
)

func TestStatusShowsEachFailedCheckOnce(t *testing.T) {
	const fault, disk = "both clusters start the jobs", "n2: 1 % of its disk is free"
	checks := []api.Check{{Check: "cluster", Text: fault}, {Check: "disk", Node: "n2", Text: "1 % of its disk is free"}}
	var status statusWarnings
	status.add(term.Red, fault)

	status.addFailedChecks(&api.Status{FailedChecks: checks})
	cluster := clusterWarnings(&api.Cluster{Faults: []string{fault}, FailedChecks: checks})

	if len(status.lines) != 2 || !strings.HasPrefix(status.lines[1].Text, disk) {
		t.Errorf("status = %v, want the fault and the disk", status.lines)
	}
	if len(cluster) != 2 || !strings.HasPrefix(cluster[1], disk) {
		t.Errorf("cluster status = %q, want the fault and the disk", cluster)
	}
}

func TestClusterStatusShowsFailedCheckBesideOtherWarningOfNode(t *testing.T) {
	member := api.ClusterMember{Problem: "is slow",
		Name: "n2"}

	warnings := clusterWarnings(&api.Cluster{
		Members: []api.ClusterMember{member},
		FailedChecks: []api.Check{
			{Check: "disk", Node: "n2", Text: "is full"}, {Check: "member", Node: "n2", Text: "lags"},
		},
	})

	if len(warnings) != 2 || !strings.HasPrefix(warnings[1], "n2: is full") {
		t.Errorf("warnings = %q, want the member's own and the disk", warnings)
	}
}
