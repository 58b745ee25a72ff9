package app

import (
	"maps"
	"math"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/syscollective/saltpeter/app/apptest"
	"github.com/syscollective/saltpeter/app/health"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
)

func TestStateMetricsCollector(t *testing.T) {
	start := time.Now().Truncate(time.Second)
	node := newStandaloneApp(t)
	problems := func() []model.Diagnostic {
		return []model.Diagnostic{{Level: config.LevelError}, {Level: config.LevelWarning}}
	}
	node.Activate(apptest.NewJob("backup"), apptest.NewJob("idle"))
	run := node.MustApply(&fsm.StartRun{Request: model.StartRequest{
		Job: "backup", IdempotencyKey: "k",
	}}).(fsm.RunStarted)
	node.MustApply(&fsm.EndRun{Run: run.Run, State: model.RunNoTargets})
	registry := prometheus.NewRegistry()
	registry.MustRegister(stateMetricsCollector{node.app.state, problems, new(health.ClaimStats), time.Now})
	got := gatherMetrics(t, registry)
	end := time.Unix(int64(got["saltpeter_job_last_run_end_timestamp_seconds backup"]), 0)
	if end.Before(start) || end.After(time.Now()) {
		t.Errorf("run end time = %s, want between %s and now", end, start)
	}
	delete(got, "saltpeter_job_last_run_end_timestamp_seconds backup")
	want := map[string]float64{
		"saltpeter_job_last_run_ok backup":          0,
		"saltpeter_job_skipped_ticks_total backup":  0,
		"saltpeter_job_skipped_ticks_total idle":    0,
		"saltpeter_job_skipped_starts_total backup": 0,
		"saltpeter_job_skipped_starts_total idle":   0,
		"saltpeter_job_failing backup false":        1,
		"saltpeter_job_failing idle false":          0,
		"saltpeter_missed_ticks_24h":                0,
		"saltpeter_unfinished_runs":                 0,
		"saltpeter_config_errors":                   1,

		"saltpeter_job_last_success_timestamp_seconds backup": 0,
		"saltpeter_job_open_problems backup failed false":     1,
	}
	for name, value := range want {
		if actual, ok := got[name]; !ok || actual != value {
			t.Errorf("metric %s has the wrong value %v (present: %t)", name, actual, ok)
		}
	}
	if len(got) != len(want) {
		t.Errorf("wrong number of metrics: %v", got)
	}
}

func TestLastSuccessAndDurationMetrics(t *testing.T) {
	const success, duration = "saltpeter_job_last_success_timestamp_seconds ", "saltpeter_job_last_duration_seconds "
	start := time.Now().Truncate(time.Second)
	store := apptest.NewStore(t, nil)
	store.Activate(apptest.NewJob("bad"), apptest.NewJob("good"), apptest.NewJob("new"))
	for job, code := range map[string]int{"bad": 1, "good": 0} {
		run := store.MustApply(&fsm.StartRun{Request: model.StartRequest{
			Job: job, IdempotencyKey: job,
		}}).(fsm.RunStarted).Run
		store.MustApply(&fsm.SetTargets{Run: run, ListID: "1", Last: true, Machines: []string{"m"}})
		launch := store.MustApply(&fsm.LaunchBatch{Run: run}).(fsm.BatchLaunched).Launch
		ref, nonce := model.TargetRef{Run: run}, model.Nonce{1}
		wrapper := model.WrapperInfo{Launch: launch.ID, Machine: "m"}
		store.MustApply(&fsm.StartTarget{Request: model.GrantRequest{
			Ref: ref, Nonce: nonce, RequestNum: 1, Wrapper: wrapper,
		}})
		result := []model.Update{{Kind: model.UpdateResult, Seq: 1, Code: code}}
		store.MustApply(&fsm.Report{Reports: []model.Report{{Ref: ref, Nonce: nonce, Updates: result}}})
	}
	registry := prometheus.NewRegistry()
	noProblems := func() []model.Diagnostic { return nil }
	registry.MustRegister(stateMetricsCollector{store.Store, noProblems, new(health.ClaimStats), time.Now})
	got := gatherMetrics(t, registry)
	if at := time.Unix(int64(got[success+"good"]), 0); at.Before(start) || at.After(time.Now()) {
		t.Errorf("the last success of the good job is at %s, want between %s and now", at, start)
	}
	if value, ok := got[success+"bad"]; !ok || value != 0 {
		t.Errorf("the last success of the bad job is %v (present: %t), want 0", value, ok)
	}
	if seconds := got[duration+"bad"]; seconds <= 0 || seconds > time.Since(start).Seconds()+1 {
		t.Errorf("the last duration of the bad job is %v seconds", seconds)
	}
	for _, name := range []string{success + "new", duration + "new"} {
		if _, ok := got[name]; ok {
			t.Errorf("%s is exported for a job that was never due", name)
		}
	}
}

// gatherMetrics returns the values of all gauges and counters. Each key is the metric's name followed by its label
// values.
func gatherMetrics(t *testing.T, registry *prometheus.Registry) map[string]float64 {
	t.Helper()
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	got := map[string]float64{}
	for _, f := range families {
		for _, m := range f.GetMetric() {
			name := f.GetName()
			for _, l := range m.GetLabel() {
				name += " " + l.GetValue()
			}
			got[name] = m.GetGauge().GetValue() + m.GetCounter().GetValue()
		}
	}
	return got
}

func TestChannelWorksOnlyIfBothReadersWork(t *testing.T) {
	got := channelHealthGauges([]model.FeedReader{
		{Name: model.ReaderHeartbeat},
		{Name: model.ReaderOfChannel("a"), StallReason: "down"}, {Name: model.OutputReaderOfChannel("a")},
		{Name: model.ReaderOfChannel("b")}, {Name: model.OutputReaderOfChannel("b"), StallReason: "down"},
		{Name: model.ReaderOfChannel("c")}, {Name: model.OutputReaderOfChannel("c")},
	})
	if want := map[string]float64{"a": 0, "b": 0, "c": 1}; !maps.Equal(got, want) {
		t.Errorf("gauges = %v, want %v", got, want)
	}
}

func TestDiskMetrics(t *testing.T) {
	adjust := func(o *Options) { o.Hooks.DiskSpace = func() (uint64, uint64) { return 30 << 30, 100 << 30 } }
	withCustomLateNode(t, adjust, func(f *lateNodeFixture) {
		got := gatherMetrics(f.t, f.leader().registry)
		free, size := got["saltpeter_disk_free_bytes"], got["saltpeter_disk_size_bytes"]
		if free != 30<<30 || size != 100<<30 {
			f.t.Errorf("%v of %v bytes free, want 30 GiB of 100 GiB", free, size)
		}
	})
}

// The clock offset metric identifies the node whose clock is wrong. It still shows an offset when no majority agrees on
// the time.
func TestClockMetric(t *testing.T) {
	withCluster(t, nil, func(tc *testCluster) {
		const metric = "saltpeter_clock_offset_seconds"
		assertOffset := func(node string, want float64) {
			tc.t.Helper()
			if got, ok := gatherMetrics(tc.t, tc.nodes[node].registry)[metric]; !ok || math.Abs(got-want) > 0.1 {
				tc.t.Errorf("%s: %v (present: %t), want %v", node, got, ok, want)
			}
		}
		leader, followers := tc.leader().membership.NodeID, tc.followers()
		skewed, other := followers[0], followers[1]
		tc.setClockOffset(skewed, -14*time.Second)
		assertOffset(skewed, -14)
		assertOffset(leader, 0)
		assertOffset(other, 0)

		tc.stop(other)
		assertOffset(skewed, -7)
		assertOffset(leader, 7)

		tc.stop(skewed)
		if got, ok := gatherMetrics(tc.t, tc.nodes[leader].registry)[metric]; ok {
			tc.t.Errorf("offset = %v, want no metric when no other node responds", got)
		}
	})
}
