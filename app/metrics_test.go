package app

import (
	"math"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/app/apptest"
	"github.com/syscollective/saltpeter/app/health"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/fsm"
)

func TestRecordMetrics(t *testing.T) {
	d := newApplied(t)
	problems := func() []saltpeter.Problem {
		return []saltpeter.Problem{{Level: config.LevelError}, {Level: config.LevelWarning}}
	}
	d.Activate(apptest.Job("backup"), apptest.Job("idle"))
	run := d.Do(&fsm.StartRun{Request: saltpeter.StartRequest{Job: "backup", Key: "k"}}).(fsm.RunStarted)
	d.Do(&fsm.EndRun{Run: run.Run, State: saltpeter.RunNoTargets})
	registry := prometheus.NewRegistry()
	registry.MustRegister(recordMetrics{d.a.state, problems, new(health.Claims), time.Now})
	got := gathered(t, registry)
	if end := time.Unix(int64(got["saltpeter_job_last_run_end_timestamp_seconds backup"]), 0); time.Since(end).Abs() > time.Minute {
		t.Errorf("the run ended %s", end)
	}
	delete(got, "saltpeter_job_last_run_end_timestamp_seconds backup")
	want := map[string]float64{"saltpeter_job_last_run_ok backup": 0, "saltpeter_job_skipped_ticks_total backup": 0, "saltpeter_job_skipped_ticks_total idle": 0,
		"saltpeter_missed_ticks_24h": 0, "saltpeter_unfinished_runs": 0, "saltpeter_config_errors": 1}
	for name, value := range want {
		if have, ok := got[name]; !ok || have != value {
			t.Errorf("%s: %v, %t", name, have, ok)
		}
	}
	if len(got) != len(want) {
		t.Errorf("%v", got)
	}
}

// gathered returns the values of gauges and counters, by name and label values.
func gathered(t *testing.T, registry *prometheus.Registry) map[string]float64 {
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

func TestDiskMetrics(t *testing.T) {
	inFedAs(t, func(o *Options) { o.Seams.Room = func() (uint64, uint64) { return 30 << 30, 100 << 30 } }, func(f *fed) {
		got := gathered(f.t, f.leader().registry)
		if free, size := got["saltpeter_disk_free_bytes"], got["saltpeter_disk_size_bytes"]; free != 30<<30 || size != 100<<30 {
			f.t.Errorf("%v of %v bytes are free", free, size)
		}
	})
}

// The metric points at the node whose clock is off, and still shows a difference where no majority agrees on the time.
func TestClockMetric(t *testing.T) {
	inThree(t, nil, func(w *three) {
		const metric = "saltpeter_clock_offset_seconds"
		wants := func(node string, want float64) {
			w.t.Helper()
			if got, ok := gathered(w.t, w.nodes[node].registry)[metric]; !ok || math.Abs(got-want) > 0.1 {
				w.t.Errorf("%s: %v (present: %t), want %v", node, got, ok, want)
			}
		}
		leader, followers := w.leader().membership.NodeID, w.followers()
		off, other := followers[0], followers[1]
		w.set(off, -14*time.Second)
		wants(off, -14)
		wants(leader, 0)
		wants(other, 0)

		w.stop(other)
		wants(off, -7)
		wants(leader, 7)

		w.stop(off)
		if got, ok := gathered(w.t, w.nodes[leader].registry)[metric]; ok {
			w.t.Errorf("no other node answers, but the offset is %v", got)
		}
	})
}
