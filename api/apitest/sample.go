package apitest

import (
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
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
	n.AddJob("backup_databases", func(s *saltpeter.JobStatus) {
		s.Job.Group = "db"
		s.Job.Command = "/usr/local/bin/backup --all"
		s.Job.User = "backup"
		s.Job.Timeout = time.Hour
		s.Job.Schedule.Hour = "2"
		s.Job.Schedule.Timezone = "Europe/Bucharest"
		s.Job.Targets = []string{"db07", "db19", "db33"}
		s.Job.TargetType = "list"
		s.Job.Env = map[string]string{"MODE": "full"}
		s.Job.Batch = saltpeter.Batch{Size: 50, Percent: true}
		s.Job.Written = []byte(`{"hour":2,"min":0}`)
		s.Skipped = 12
	})
	n.AddJob("cache/warm ☃ 100%", func(s *saltpeter.JobStatus) {
		s.Job.Schedule.Sec = "*/10"
		s.Job.Schedule.Min = "*"
	})
	n.AddJob("rotate_certs", func(s *saltpeter.JobStatus) {
		s.Job.Group = "infra"
		s.Job.Schedule.Year = "2020"
		s.Paused = &saltpeter.Window{
			Scope:      saltpeter.ScopeJob,
			Name:       "rotate_certs",
			Pause:      true,
			FromMillis: fixedNow.Add(-time.Hour).UnixMilli(),
			Actor:      "mira",
			Reason:     "CA moves",
		}
	})
	n.AddWindow(saltpeter.Window{
		Scope:      saltpeter.ScopeJob,
		Name:       "rotate_certs",
		Pause:      true,
		FromMillis: fixedNow.Add(-time.Hour).UnixMilli(),
		Actor:      "mira",
		Reason:     "CA moves",
	})
	n.AddWindow(saltpeter.Window{
		Scope:      saltpeter.ScopeMachine,
		Name:       "server01",
		File:       true,
		FromMillis: fixedNow.Add(-2 * time.Hour).UnixMilli(),
		Actor:      "sp-1",
	})
	n.AddSkips("backup_databases",
		saltpeter.Skip{
			Reason: saltpeter.SkipMaintenance,
			First:  fromNow(-30 * time.Hour).Unix(),
			Last:   fromNow(-26 * time.Hour).Unix(),
			Count:  9,
			Detail: "all, by mira",
		},
		saltpeter.Skip{
			Reason: saltpeter.SkipOverlap,
			First:  fromNow(-3 * time.Hour).Unix(),
			Last:   fromNow(-time.Hour).Unix(),
			Count:  3,
			Detail: "backup_databases_1795410000",
		})
	n.addSampleRuns()
	n.state.droppedEarly = 3
	n.state.history = []saltpeter.PastRevision{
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
	n.AddEvents(
		saltpeter.Event{
			Millis: fromNow(-5 * time.Hour).UnixMilli(),
			Type:   saltpeter.EventRunClaimed,
			Job:    "backup_databases",
			Run:    "backup_databases_1795399500",
		},
		saltpeter.Event{
			Millis:  fromNow(-4 * time.Hour).UnixMilli(),
			Type:    saltpeter.EventMachineResult,
			Job:     "backup_databases",
			Run:     "backup_databases_1795399500",
			Machine: "db19",
			State:   "failed",
			Code:    28,
			Again:   true,
		},
		saltpeter.Event{
			Millis:  fromNow(-4 * time.Hour).UnixMilli(),
			Type:    saltpeter.EventRunFinished,
			Job:     "backup_databases",
			Run:     "backup_databases_1795399500",
			State:   "failed",
			OK:      2,
			Counted: 3,
		},
		saltpeter.Event{
			Millis: fromNow(-3 * time.Hour).UnixMilli(),
			Type:   saltpeter.EventSkipped,
			Job:    "rotate_certs",
			Text:   "paused",
			Actor:  "mira",
		},
	)
	n.SetStatus(func(s *summary.NodeStatus) {
		s.Feed = api.FeedInfo{First: 801, Next: 950, Dropped: 800}
		s.Problems = []saltpeter.Problem{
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
	return n
}

func fromNow(d time.Duration) time.Time { return fixedNow.Add(d) }

func (n *Node) addSampleRuns() {
	old := n.AddRun("backup_databases", fromNow(-29*time.Hour), "db07")
	n.finishTarget(old.Num, 0, saltpeter.OK, 0, fromNow(-29*time.Hour), time.Minute)
	failed := n.AddRun("backup_databases", fromNow(-5*time.Hour), "db07", "db19", "db33")
	n.AppendOutput(failed.Num, 0, []byte("dumping users\ndone\n"))
	n.AppendOutput(failed.Num, 1, []byte("tar: No space left on device\n"))
	n.AddOutputGap(failed.Num, 1, 3<<20)
	n.finishTarget(failed.Num, 0, saltpeter.OK, 0, fromNow(-5*time.Hour), 42*time.Second)
	n.finishTarget(failed.Num, 1, saltpeter.Failed, 28, fromNow(-5*time.Hour), 11*time.Second)
	n.UpdateTarget(failed.Num, 2, func(t *saltpeter.Target) {
		t.State = saltpeter.Unreachable
		t.Code = 255
		t.Text = "no answer in 20 s"
		t.LaunchedMillis = fromNow(-5 * time.Hour).UnixMilli()
		t.EndedMillis = fromNow(-5*time.Hour + 20*time.Second).UnixMilli()
	})
	noTargets := n.AddRun("rotate_certs", fromNow(-2*time.Hour))
	n.EndRun(noTargets.Num, saltpeter.RunNoTargets, "nothing matched")
	binary := n.AddRun("cache/warm ☃ 100%", fromNow(-10*time.Second), "web/1 ü%2F")
	n.AppendOutput(binary.Num, 0, []byte{0, 0xff, '\n', 0x1b})
	n.finishTarget(binary.Num, 0, saltpeter.OK, 0, fromNow(-10*time.Second), 3*time.Second)
	running := n.AddRun("cache/warm ☃ 100%", fromNow(-5*time.Second), "web/1 ü%2F", "web2")
	n.UpdateTarget(running.Num, 0, func(t *saltpeter.Target) {
		t.State = saltpeter.Started
		t.Launch = saltpeter.LaunchIDAt(fromNow(-5 * time.Second))
		t.LaunchedMillis = fromNow(-5 * time.Second).UnixMilli()
		t.GrantedMillis = fromNow(-4900 * time.Millisecond).UnixMilli()
		t.StartedMillis = fromNow(-4800 * time.Millisecond).UnixMilli()
		t.Host = "web1"
		t.BootID = "b00t"
		t.WrapperVersion = "0.1.0"
	})
	n.AppendOutput(running.Num, 0, []byte("warming\n"))
}

// finishTarget is like FinishTarget, but takes the machine's launch time and duration instead of using the current
// time.
func (n *Node) finishTarget(
	num uint64, index int, state saltpeter.TargetState, code int, from time.Time, duration time.Duration,
) {
	n.UpdateTarget(num, index, func(t *saltpeter.Target) {
		t.State = state
		t.Code = code
		t.LaunchedMillis = from.UnixMilli()
		t.StartedMillis = from.UnixMilli() + 200
		t.EndedMillis = from.Add(duration).UnixMilli()
	})
}

// FinishTarget makes one machine of a run finish now, with the given state and exit code. num is the run's number, and
// index is the machine's position in the run.
func (n *Node) FinishTarget(num uint64, index int, state saltpeter.TargetState, code int) {
	n.UpdateTarget(num, index, func(t *saltpeter.Target) {
		t.State = state
		t.Code = code
		t.EndedMillis = fixedNow.UnixMilli()
	})
}

// StartTarget marks one machine of a run as started at the current time. num is the run's number, and index is the
// machine's position in the run.
func (n *Node) StartTarget(num uint64, index int) {
	n.UpdateTarget(num, index, func(t *saltpeter.Target) {
		t.State = saltpeter.Started
		t.LaunchedMillis = fixedNow.UnixMilli()
		t.StartedMillis = fixedNow.UnixMilli()
	})
}
