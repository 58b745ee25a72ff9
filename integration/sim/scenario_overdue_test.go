package sim

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/fsm"
)

// problemKinds returns the kinds of the job's open problems, as the API shows them.
func (w *world) problemKinds(job string) (kinds []string) {
	err := w.operator.withClient(w.follower(), requestTimeout, func(ctx context.Context, c *client.Client) error {
		got, err := c.Job(ctx, job)
		for _, problem := range got.Value.Problems {
			kinds = append(kinds, problem.Kind)
		}
		return err
	})
	if err != nil {
		w.t.Errorf("read job %s: %v", job, err)
	}
	return kinds
}

func TestOverdueRunsAreReportedWhileLeadersChange(t *testing.T) {
	transfer := func(w *world) { _ = w.makeLeader(w.follower()) }
	crash := func(w *world) {
		leader := w.lastLeader.Load()
		leader.kill(false)
		w.sleep(3 * time.Second)
		leader.start()
	}
	tests := []struct {
		name         string
		changeLeader func(*world)
		pause        time.Duration
		lacksWrapper bool
	}{
		{name: "transfers", changeLeader: transfer, pause: 30 * time.Second},
		{name: "quick transfers", changeLeader: transfer, pause: 3 * time.Second},
		{name: "crashes", changeLeader: crash, pause: 5 * time.Second},
		{name: "no wrapper", changeLeader: transfer, pause: 30 * time.Second, lacksWrapper: true},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			endless := commandScript{duration: 100 * time.Second, outputBytes: 4000, onSIGTERM: "exit"}
			hanging := manualJob("hanging", endless)
			hanging.seconds = "*/5"
			late := manualJob("late", endless, "finish_within: 15s")
			late.seconds = ""
			hanging.lacksWrapper = tt.lacksWrapper
			late.lacksWrapper = tt.lacksWrapper
			runScenario(t, 3, []testJob{hanging, late}, func(t *testing.T, w *world) {
				startLate := event{kind: "start", choice1: uint64(w.jobIndex("late"))}
				w.operator.startJobVia(startLate, w.operator.randomRunningNode)

				for start := time.Now(); time.Since(start) < time.Minute; w.sleep(tt.pause) {
					tt.changeLeader(w)
				}

				for job, want := range map[string]string{"hanging": "blocked", "late": "late"} {
					if got := w.problemKinds(job); !slices.Contains(got, want) {
						t.Errorf("problems of %s = %q, want %s", job, got, want)
					}
				}
			})
		})
	}
}

// The command ends in time while all nodes are down. Its wrapper then sends heartbeats for many seconds, while it
// delivers the output that comes before the result.
func TestResultThatWaitedMakesNoRunLate(t *testing.T) {
	script := commandScript{duration: 30 * time.Second, outputBytes: 900_000, onSIGTERM: "exit"}
	job := manualJob("backup", script, "finish_within: 1m")
	job.seconds = ""
	runScenario(t, 3, []testJob{job}, func(t *testing.T, w *world) {
		w.startAndWaitForExec("backup")
		for _, n := range w.nodes {
			n.kill(false)

		}
		w.net.SetBandwidth(100_000)
		w.sleep(70 * time.Second)

		w.startNodes()

		w.waitFor(time.Minute, "the result", func() bool {
			got, _ := w.latestTarget("backup")
			return got.State.Final()
		})
		if w.hasCommitted(matchCommand(func(*fsm.MarkLate) bool { return true })) {
			t.Error("the run was called late")
		}
	})
}
