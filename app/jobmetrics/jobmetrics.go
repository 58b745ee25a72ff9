// Package jobmetrics exports the status of each job as Prometheus metrics.
package jobmetrics

import (
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/app/metric"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
)

// jobLabel is the metric label for a job's name. It can't be "job", because Prometheus adds that label to every time
// series.
const jobLabel = "job_name"

var (
	jobLastRunOKDesc = metric.Desc("saltpeter_job_last_run_ok",
		"1 if the run that decides the job's status is ok, otherwise 0. Absent until a run has finished.",
		jobLabel)
	jobLastRunEndDesc = metric.Desc("saltpeter_job_last_run_end_timestamp_seconds",
		"When the run that decides the job's status ended.", jobLabel)
	jobLastSuccessDesc = metric.Desc("saltpeter_job_last_success_timestamp_seconds",
		"When a start on all of the job's machines last succeeded, counting its repairs. "+
			"Without any success, it is 0 once the job has failed or was skipped, and absent before.",
		jobLabel)
	jobLastDurationDesc = metric.Desc("saltpeter_job_last_duration_seconds",
		"Time from the first launch to the end of the job's last run on all its machines, ok or failed. "+
			"Runs that were killed or stopped, saw no command end, or had busy or lost machines don't count. "+
			"Absent until there is such a run.",
		jobLabel)
	jobProblemsDesc = metric.Desc("saltpeter_job_open_problems",
		"Open problems of one kind (failed, blocked, missed or late): one for each machine, or one for the whole "+
			"job. The label known is true if a user's mark covers all of them. Absent while there are none.",
		jobLabel, "kind", "known")
	jobSkippedTicksDesc = metric.Desc("saltpeter_job_skipped_ticks_total",
		"Scheduled times that were skipped without a run, since the job was added.", jobLabel)
	jobSkippedStartsDesc = metric.Desc("saltpeter_job_skipped_starts_total",
		"Starts that were skipped for any reason, as a whole or on each machine (spctl jobs skips JOB).",
		jobLabel)
	jobFailingDesc = metric.Desc("saltpeter_job_failing",
		"1 if the job has an open problem (spctl jobs --failing) that no reboot holds back, otherwise 0. "+
			"The label known is true if a user's mark covers all of its problems.",
		jobLabel, "known")
)

// Describe sends the descriptions of the metrics to descs.
func Describe(descs chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{
		jobLastRunOKDesc, jobLastRunEndDesc, jobLastSuccessDesc, jobLastDurationDesc, jobProblemsDesc, jobFailingDesc,
		jobSkippedTicksDesc, jobSkippedStartsDesc,
	} {
		descs <- d
	}
}

// Collect sends the metrics of all jobs to out.
func Collect(out chan<- prometheus.Metric, view *fsm.View, now time.Time) {
	const fromFirstJob = ""
	view.Jobs(fromFirstJob, func(status model.JobStatus) bool {
		isFailing, isKnown := status.IsFailing(), status.Known != nil
		if len(status.Problems) > 0 {
			isFailing, isKnown = view.ProblemsExceptReboots(status.Job.Name, now.UnixMilli())
		}
		out <- metric.Gauge(jobFailingDesc, oneIf(isFailing), status.Job.Name, strconv.FormatBool(isKnown))
		collectJob(out, &status)
		return true
	})
}

// collectJob sends the metrics that follow from one job's status to out.
func collectJob(out chan<- prometheus.Metric, status *model.JobStatus) {
	job := status.Job.Name
	out <- metric.Counter(jobSkippedTicksDesc, status.Skipped, job)
	out <- metric.Counter(jobSkippedStartsDesc, status.Skipped+status.SkippedRuns, job)

	for _, p := range status.Problems {
		kind := string(p.Kind)
		if p.Blocked {
			kind = api.JobProblemBlocked
		}
		out <- metric.Gauge(jobProblemsDesc, float64(max(p.MachineCount, 1)), job, kind, strconv.FormatBool(p.Known))
	}

	if end := status.StatusRun; end != nil {
		out <- metric.Gauge(jobLastRunOKDesc, oneIf(end.State == model.RunOK), job)
		out <- metric.Gauge(jobLastRunEndDesc, float64(end.EndedMillis)/1000, job)
	}

	// A job that has never succeeded exports a time of 0, so that alerts fire. But it exports nothing while it is still
	// waiting for its first start.
	hasOutcome := status.LastSuccessMillis != 0 || hasFailedOrSkipped(status)
	if hasOutcome {
		out <- metric.Gauge(jobLastSuccessDesc, float64(status.LastSuccessMillis)/1000, job)
	}

	if status.LastDurationMillis != 0 {
		out <- metric.Gauge(jobLastDurationDesc, float64(status.LastDurationMillis)/1000, job)
	}
}

// hasFailedOrSkipped reports whether a job has had an unsuccessful run or a skipped start.
func hasFailedOrSkipped(status *model.JobStatus) bool {
	endedBadly := status.StatusRun != nil && status.StatusRun.State != model.RunOK
	return endedBadly || status.FailureStreak > 0 || status.Skipped > 0
}

func oneIf(condition bool) float64 {
	if condition {
		return 1
	}
	return 0
}
