package main

import (
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/api"
)

func TestStatusShowsEachFailedCheckOnce(t *testing.T) {
	const fault, disk = "both clusters start the jobs", "n2: 1 % of its disk is free"
	checks := []api.Check{{Check: "cluster", Text: fault}, {Check: "disk", Node: "n2", Text: "1 % of its disk is free"}}
	var status statusWarnings
	status.add(red, fault)

	status.addFailedChecks(&api.Status{FailedChecks: checks})
	cluster := clusterWarnings(&api.Cluster{Faults: []string{fault}, FailedChecks: checks})

	if len(status.lines) != 2 || !strings.HasPrefix(status.lines[1].text, disk) {
		t.Errorf("status = %v, want the fault and the disk", status.lines)
	}
	if len(cluster) != 2 || !strings.HasPrefix(cluster[1], disk) {
		t.Errorf("cluster status = %q, want the fault and the disk", cluster)
	}
}
