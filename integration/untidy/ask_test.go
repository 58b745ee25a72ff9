package untidy

import (
	"context"
	"io/fs"
	"log/slog"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/app/jobmetrics"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/grep"
)

// This file asks what a user would ask, and adds the answers of the API's summaries and the metrics to the history.

const askInterval = 97 * time.Minute

// askedNode is the part of a node that the summaries need. The world's commands print nothing.
type askedNode struct {
	summary.Node
	w *world
}

func (n askedNode) Read(context.Context, bool) (summary.View, error) { return n.w.store.View(), nil }
func (askedNode) JobSource(string, model.Digest) string              { return "" }

func (askedNode) Output(context.Context, model.TargetRef) (summary.Output, error) {
	return nil, fs.ErrNotExist
}

func (askedNode) ScanOutput(context.Context, *grep.ScanRequest) (unreadable int, err error) {
	return 0, nil
}

func (n askedNode) Describe(descs chan<- *prometheus.Desc) { jobmetrics.Describe(descs) }
func (n askedNode) Collect(out chan<- prometheus.Metric) {
	jobmetrics.Collect(out, n.w.store.View(), n.w.wall())
}

func (w *world) summarizer() *summary.Summarizer {
	service := summary.New(summary.Config{Node: askedNode{w: w}, Now: w.wall, Log: slog.New(slog.DiscardHandler)})
	return service.SummarizerFor(w.store.View())
}

// ask records one answer for each job in the configuration.
func (w *world) ask() {
	node := askedNode{w: w}
	s := w.summarizer()
	ctx := w.t.Context()
	overview, err := s.Overview(ctx, "", time.Time{})
	w.check(err)
	failing, err := s.Jobs(ctx, summary.JobFilter{State: "failing"}, "", noLimit)
	w.check(err)
	metrics := w.findFailingJobsInMetrics(node)

	for _, job := range w.jobs {
		if job.keysAt(w.now).isRemoved {
			continue
		}
		detail, err := s.Job(ctx, job.name)
		w.check(err)
		isJob := func(other api.JobSummary) bool { return other.Name == job.name }
		a := answer{at: w.now, failsOn: detail.Job.FailsOn, isFailing: map[string]bool{
			"the job":      detail.Job.Failing,
			"the job list": slices.ContainsFunc(failing.Jobs, isJob),
			"the overview": slices.ContainsFunc(overview.Failing, isJob),
			"the metrics":  metrics[job.name],
		}}
		for _, m := range detail.FailingMachines {
			a.failsOnPage = append(a.failsOnPage, m.Machine)
		}
		a.failedStarts = w.countFailedStarts(s, job.name)
		job.answers = append(job.answers, a)
	}
}

func (w *world) findFailingJobsInMetrics(node askedNode) map[string]bool {
	registry := prometheus.NewPedanticRegistry()
	w.check(registry.Register(node))
	families, err := registry.Gather()
	w.check(err)

	failing := map[string]bool{}
	for _, family := range families {
		for _, metric := range family.GetMetric() {
			if family.GetName() == "saltpeter_job_failing" && metric.GetGauge().GetValue() == 1 {
				failing[metric.GetLabel()[0].GetValue()] = true
			}
		}
	}
	return failing
}

// countFailedStarts returns how many of the job's starts have failed or were killed, according to each view.
func (w *world) countFailedStarts(s *summary.Summarizer, job string) map[string]int {
	counts := map[string]int{"the report": 0, "the list of runs": 0}
	query := summary.RunQuery{Job: job, OmitRetried: true}
	report, err := s.FailedRuns(w.t.Context(), query)
	w.check(err)
	for _, group := range report.Groups {
		counts["the report"] += group.Count
	}

	runs, _ := s.Runs(summary.Search{RunQuery: query, Limit: noLimit, Budget: time.Hour})
	for i := range runs {
		if runs[i].CountsAsFailed() {
			counts["the list of runs"]++
		}
	}

	timeline, err := s.Timeline(w.t.Context(), origin, w.wall().Add(time.Second), summary.JobFilter{Group: job})
	w.check(err)
	counts["the timeline"] = timeline.Starts[api.ClassFailed] + timeline.Starts[api.ClassKilled]
	return counts
}
