package apitest

import (
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
)

// SampleNode returns a node with a fixed set of sample data, for tests that compare screens or responses with golden
// files. It has:
//
//   - three jobs, one of which is paused and never due
//   - five runs, including one in progress, one that failed on some machines and one that matched no machines
//   - skipped starts
//   - a maintenance window from the configuration files
func SampleNode() *Node {
	n := New()
	n.addSampleJobs()
	n.addSampleWindow()
	n.addSampleSkips()
	n.addSampleRuns()
	n.state.droppedEarly = 3 // runs that were deleted to meet the size limits
	n.setSampleRevisions()
	n.addSampleEvents()
	n.setSampleStatus()
	return n
}

func (n *Node) addSampleJobs() {
	n.AddJob("backup_databases", func(s *model.JobStatus) {
		s.Job.Group = "db"
		s.Job.Command = "/usr/local/bin/backup --all"
		s.Job.User = "backup"
		s.Job.Timeout = time.Hour
		s.Job.Schedule.Hour = "2"
		s.Job.Schedule.Timezone = "Europe/Bucharest"
		s.Job.Targets = []string{"db07", "db19", "db33"}
		s.Job.TargetType = "list"
		s.Job.Env = map[string]string{"MODE": "full"}
		s.Job.Batch = model.Batch{Size: 50, Percent: true}
		s.Job.AsWritten = []byte(`{"hour":2,"min":0}`)
		s.Skipped = 12
	})

	n.AddJob("cache/warm ☃ 100%", func(s *model.JobStatus) {
		s.Job.Schedule.Sec = "*/10"
		s.Job.Schedule.Min = "*"
	})

	pause := model.Window{
		Scope:      model.ScopeJob,
		Name:       "rotate_certs",
		Pause:      true,
		FromMillis: fromNow(-time.Hour).UnixMilli(),
		Actor:      "mira",
		Reason:     "CA moves",
	}
	n.AddJob("rotate_certs", func(s *model.JobStatus) {
		s.Job.Group = "infra"
		s.Job.Schedule.Year = "2020" // in the past, so the job is never due
		s.Paused = &pause
	})
	n.AddWindow(pause)
}

func (n *Node) addSampleWindow() {
	n.AddWindow(model.Window{
		Scope:      model.ScopeMachine,
		Name:       "server01",
		FromFiles:  true,
		FromMillis: fixedNow.Add(-2 * time.Hour).UnixMilli(),
		Actor:      "sp-1",
	})
}

func (n *Node) addSampleSkips() {
	n.AddSkips("backup_databases",
		model.Skip{
			Reason: model.SkipMaintenance,
			First:  fromNow(-30 * time.Hour).Unix(),
			Last:   fromNow(-26 * time.Hour).Unix(),
			Count:  9,
			Detail: "all, by mira",
		},
		model.Skip{
			Reason: model.SkipOverlap,
			First:  fromNow(-3 * time.Hour).Unix(),
			Last:   fromNow(-time.Hour).Unix(),
			Count:  3,
			Detail: "backup_databases_1795410000",
		})
}

func (n *Node) addSampleRuns() {
	// An old run that succeeded.
	start := fromNow(-29 * time.Hour)
	old := n.AddRun("backup_databases", start, "db07")
	n.UpdateTarget(old.Num, 0, finishAs(model.OK, 0, start, time.Minute))

	// A run that succeeded on one machine, failed on the second, and did not reach the third.
	const db07, db19, db33 = 0, 1, 2 // positions in the run
	start = fromNow(-5 * time.Hour)
	failed := n.AddRun("backup_databases", start, "db07", "db19", "db33")
	n.AppendOutput(failed.Num, db07, []byte("dumping users\ndone\n"))
	n.AppendOutput(failed.Num, db19, []byte("tar: No space left on device\n"))
	n.AddOutputGap(failed.Num, db19, 3<<20)
	n.UpdateTarget(failed.Num, db07, finishAs(model.OK, 0, start, 42*time.Second))
	n.UpdateTarget(failed.Num, db19, finishAs(model.Failed, 28, start, 11*time.Second))
	n.UpdateTarget(failed.Num, db33, func(t *model.Target) {
		t.State = model.Unreachable
		t.Code = 255
		t.Text = "no answer in 20 s"
		t.LaunchedMillis = start.UnixMilli()
		t.EndedMillis = start.Add(20 * time.Second).UnixMilli()
	})

	// A run that matched no machines.
	noTargets := n.AddRun("rotate_certs", fromNow(-2*time.Hour))
	n.EndRun(noTargets.Num, model.RunNoTargets, "nothing matched")

	// A run with binary output, and with job and machine names that need escaping.
	start = fromNow(-10 * time.Second)
	binary := n.AddRun("cache/warm ☃ 100%", start, "web/1 ü%2F")
	n.AppendOutput(binary.Num, 0, []byte{0, 0xff, '\n', 0x1b})
	n.UpdateTarget(binary.Num, 0, finishAs(model.OK, 0, start, 3*time.Second))

	// A run in progress. The first machine has started, and the second is still waiting.
	start = fromNow(-5 * time.Second)
	running := n.AddRun("cache/warm ☃ 100%", start, "web/1 ü%2F", "web2")
	n.UpdateTarget(running.Num, 0, func(t *model.Target) {
		t.State = model.Started
		t.Launch = model.LaunchIDAt(start)
		t.LaunchedMillis = start.UnixMilli()
		t.GrantedMillis = start.UnixMilli() + 100
		t.StartedMillis = start.UnixMilli() + 200
		t.Host = "web1"
		t.BootID = "b00t"
		t.WrapperVersion = "0.1.0"
	})
	n.AppendOutput(running.Num, 0, []byte("warming\n"))
}

// finishAs returns an update for [Node.UpdateTarget] that gives a machine its result and its times.
func finishAs(
	state model.TargetState, exitCode int, launched time.Time, duration time.Duration,
) func(*model.Target) {
	return func(t *model.Target) {
		t.State = state
		t.Code = exitCode
		t.LaunchedMillis = launched.UnixMilli()
		t.StartedMillis = launched.UnixMilli() + 200
		t.EndedMillis = launched.Add(duration).UnixMilli()
	}
}

func (n *Node) setSampleRevisions() {
	n.state.history = []model.RevisionSummary{
		{
			Number:      6,
			Millis:      fromNow(-50 * time.Hour).UnixMilli(),
			Actor:       "sp-2",
			FilesDigest: "01ab",
			Jobs:        4,
			Added:       4,
		},
		{
			Number:      7,
			Millis:      fromNow(-2 * time.Hour).UnixMilli(),
			Actor:       "sp-1",
			FilesDigest: "9f2c",
			Jobs:        3,
			Added:       1,
			Changed:     2,
			Removed:     2,
		},
	}
}

func (n *Node) addSampleEvents() {
	n.AddEvents(
		model.Event{
			Millis: fromNow(-5 * time.Hour).UnixMilli(),
			Type:   model.EventRunClaimed,
			Job:    "backup_databases",
			Run:    "backup_databases_1795399500",
		},
		model.Event{
			Millis:       fromNow(-4 * time.Hour).UnixMilli(),
			Type:         model.EventMachineResult,
			Job:          "backup_databases",
			Run:          "backup_databases_1795399500",
			Machine:      "db19",
			State:        "failed",
			Code:         28,
			IsLateResult: true,
		},
		model.Event{
			Millis:  fromNow(-4 * time.Hour).UnixMilli(),
			Type:    model.EventRunFinished,
			Job:     "backup_databases",
			Run:     "backup_databases_1795399500",
			State:   "failed",
			OKCount: 2,
			Counted: 3,
		},
		model.Event{
			Millis: fromNow(-3 * time.Hour).UnixMilli(),
			Type:   model.EventSkipped,
			Job:    "rotate_certs",
			Text:   "paused",
			Actor:  "mira",
		},
	)
}

func (n *Node) setSampleStatus() {
	n.SetStatus(func(s *summary.NodeStatus) {
		s.Feed = api.FeedInfo{First: 801, Next: 950, Dropped: 800}
		s.Diagnostics = []model.Diagnostic{
			{
				File:    "db.yaml",
				Line:    14,
				Col:     9,
				Path:    "backup.min",
				Level:   "warning",
				Message: "step is odd",
				Hint:    "write */5",
			},
		}
	})
}
