package main

import (
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/internal/model"
)

func addMachineMaintenance(n *apitest.Node, machine string, length time.Duration) {
	n.AddWindow(model.Window{
		Scope: model.ScopeMachine, Name: machine, FromMillis: n.Now().UnixMilli(),
		UntilMillis: n.Now().Add(length).UnixMilli(),
	})
}

func TestNextStartOfNewJobNamesMachineMaintenance(t *testing.T) {
	const nowhere = "runs nowhere: 1 machine in maintenance"
	for _, test := range []struct {
		targetType, targets, hour, want string
	}{
		{"glob", "db1", "9", nowhere},
		{"list", "db1 db1", "9", nowhere},
		{"list", "db1 db2", "9", "skips 1 machine in maintenance"},
		{"glob", "db1", "23", ""},
		{"glob", "db*", "9", ""},
		{"nodegroup", "db1", "9", ""},
	} {
		n := apitest.New()
		n.AddJob("dump", func(s *model.JobStatus) {
			s.Job.Schedule.Hour = test.hour
			s.Job.TargetType = test.targetType
			s.Job.Targets = strings.Fields(test.targets)
		})
		for job, predecessor := range map[string]string{"load": "dump", "mail": "load"} {
			n.AddJob(job, func(s *model.JobStatus) {
				s.Job.Schedule.Year = "2020"
				s.Job.After = predecessor
			})
		}
		addMachineMaintenance(n, "db1", 4*time.Hour)
		for _, command := range []string{"tonight", "why dump", "jobs show dump"} {
			out := assertCommandPrints(t, n, command, 0, test.want)
			if test.want == "" && strings.Contains(out, "in maintenance") {
				t.Errorf("%v: %s printed %s; want no maintenance", test, command, out)
			}
		}
		out := assertCommandPrints(t, n, "why mail", 0, "")
		if strings.Contains(out, "it follows dump, which runs nowhere") != (test.want == nowhere) {
			t.Errorf("%v: why of a follower printed %s", test, out)
		}
	}
}

func TestWhyNamesMachineMaintenanceOfUnscheduledJob(t *testing.T) {
	n := apitest.New()
	n.AddJob("load", func(s *model.JobStatus) {
		s.Job.Schedule.Year = "2020"
		s.Job.Targets = []string{"db1"}
	})
	addMachineMaintenance(n, "db1", time.Hour)
	assertCommandPrints(t, n, "why load", 0, "a start right now runs nowhere")
}
