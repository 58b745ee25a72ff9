package jobmetrics

import (
	"maps"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/syscollective/saltpeter/internal/model"
)

func TestMetricsOfFailingJob(t *testing.T) {
	status := model.JobStatus{
		Job: &model.Job{Name: "backup"}, Skipped: 1, SkippedRuns: 2,
		Problems: []model.JobProblem{
			{Kind: model.AlertFailed, MachineCount: 3, Known: true},
			{Kind: model.AlertMissed, MachineCount: 2, Blocked: true},
			{Kind: model.AlertMissed},
			{Kind: model.AlertLate},
		},
	}
	registry := prometheus.NewRegistry()
	registry.MustRegister(prometheus.CollectorFunc(func(out chan<- prometheus.Metric) {
		collectJob(out, &status)
	}))

	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}

	got := map[string]float64{}
	for _, family := range families {
		for _, metric := range family.GetMetric() {
			name := family.GetName()
			for _, label := range metric.GetLabel() {
				name += " " + label.GetValue()
			}
			got[name] = metric.GetGauge().GetValue() + metric.GetCounter().GetValue()
		}
	}
	want := map[string]float64{
		"saltpeter_job_open_problems backup failed true":   3,
		"saltpeter_job_open_problems backup blocked false": 2,
		"saltpeter_job_open_problems backup missed false":  1,
		"saltpeter_job_open_problems backup late false":    1,
		"saltpeter_job_skipped_ticks_total backup":         1,
		"saltpeter_job_skipped_starts_total backup":        3,

		"saltpeter_job_last_success_timestamp_seconds backup": 0,
	}
	if !maps.Equal(got, want) {
		t.Errorf("metrics = %v, want %v", got, want)
	}
}
