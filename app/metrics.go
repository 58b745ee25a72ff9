package app

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/app/health"
	"github.com/syscollective/saltpeter/app/member"
	"github.com/syscollective/saltpeter/app/output"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/spill"
)

// jobLabel is not "job": Prometheus itself gives every series a label of that name.
const jobLabel = "job_name"

// Metrics of the replicated state. Every node has them all, from its own copy, but the lag, which only the leader knows.
var (
	jobOK = prometheus.NewDesc("saltpeter_job_last_run_ok",
		"1 if the job's last finished run is ok, otherwise 0. Absent until a run has finished.", []string{jobLabel}, nil)
	jobEnd     = prometheus.NewDesc("saltpeter_job_last_run_end_timestamp_seconds", "When the job's newest finished run ended.", []string{jobLabel}, nil)
	jobSkipped = prometheus.NewDesc("saltpeter_job_skipped_ticks_total",
		"Scheduled times that were skipped since the job was added, for any reason (spctl jobs skips JOB).", []string{jobLabel}, nil)
	jobsMissed = prometheus.NewDesc("saltpeter_missed_ticks_24h", "Scheduled times in the last 24 hours, over all jobs, that no node could start in time.", nil, nil)
	runsOpen   = prometheus.NewDesc("saltpeter_unfinished_runs", "Runs in progress.", nil, nil)
	firingLag  = prometheus.NewDesc("saltpeter_firing_lag_seconds",
		"Delay from a scheduled time to its claim: 99th percentile of the leader's last 1,000 claims. Absent on other nodes.", nil, nil)
	readerBehind  = prometheus.NewDesc("saltpeter_reader_behind_seconds", "Age of the oldest event not yet delivered to a search server.", []string{"reader"}, nil)
	channelWorks  = prometheus.NewDesc("saltpeter_channel_working", "1 unless delivery to a notification channel is failing.", []string{"channel"}, nil)
	readerRefused = prometheus.NewDesc("saltpeter_reader_refused_total", "Documents that a search server rejected permanently.", []string{"reader"}, nil)
	readerDropped = prometheus.NewDesc("saltpeter_reader_dropped_total", "Events dropped by feed_total before they reached a search server.", []string{"reader"}, nil)
	fileErrors    = prometheus.NewDesc("saltpeter_config_errors", "Errors in this node's configuration files. Files with errors are not activated.", nil, nil)
)

// newHistoryFileGauge returns the metric for the size of history.tmp, which du can't see because it is unlinked.
func newHistoryFileGauge(file *spill.File) prometheus.GaugeFunc {
	return prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "saltpeter_history_file_bytes",
		Help: "Disk space that the packed history uses in the data directory (history.tmp, which du does not show).",
	}, func() float64 { return float64(file.DiskUsage()) })
}

// recordMetrics makes metrics of the replicated state whenever somebody asks for them.
type recordMetrics struct {
	state    *fsm.Store
	problems func() []saltpeter.Problem // of this node's configuration files
	claims   *health.Claims
	wall     func() time.Time
}

// Describe implements prometheus.Collector.
func (m recordMetrics) Describe(descs chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{jobOK, jobEnd, jobSkipped, jobsMissed, runsOpen, firingLag, readerBehind, readerRefused, readerDropped, channelWorks, fileErrors} {
		descs <- d
	}
}

// Collect implements prometheus.Collector.
func (m recordMetrics) Collect(out chan<- prometheus.Metric) {
	tell := func(d *prometheus.Desc, kind prometheus.ValueType, value float64, labels ...string) {
		out <- prometheus.MustNewConstMetric(d, kind, value, labels...)
	}
	m.state.View().Jobs("", func(st saltpeter.JobStatus) bool {
		tell(jobSkipped, prometheus.CounterValue, float64(st.Skipped), st.Job.Name)
		if end := st.LastEnd; end != nil {
			ok := 0.0
			if end.State == saltpeter.RunOK {
				ok = 1
			}
			tell(jobOK, prometheus.GaugeValue, ok, st.Job.Name)
			tell(jobEnd, prometheus.GaugeValue, float64(end.EndedMillis)/1000, st.Job.Name)
		}
		return true
	})
	all := member.SchedulesOf(m.state.View(), m.wall())
	tell(jobsMissed, prometheus.GaugeValue, float64(all.Missed))
	tell(runsOpen, prometheus.GaugeValue, float64(all.Running))
	if _, claims, p99, leads := m.claims.Figures(); leads && claims > 0 {
		tell(firingLag, prometheus.GaugeValue, float64(p99)/1000)
	}
	for _, r := range m.state.View().Readers() {
		if saltpeter.IsChannelReader(r.Name) {
			works := 1.0
			if r.Problem != "" {
				works = 0
			}
			tell(channelWorks, prometheus.GaugeValue, works, saltpeter.ChannelOfReader(r.Name))
			continue
		}
		if r.Name == saltpeter.ReaderHeartbeat {
			continue
		}
		tell(readerBehind, prometheus.GaugeValue, m.behind(r.Next).Seconds(), r.Name)
		tell(readerRefused, prometheus.CounterValue, float64(r.Refused), r.Name)
		tell(readerDropped, prometheus.CounterValue, float64(r.Dropped), r.Name)
	}
	tell(fileErrors, prometheus.GaugeValue, float64(countErrors(m.problems())))
}

// behind gives the age of the oldest event from a number on; 0 where there is none.
func (m recordMetrics) behind(next uint64) (age time.Duration) {
	err := output.NewFeed(m.state, nil).Events(next, func(e saltpeter.Event) bool {
		age = max(m.wall().Sub(time.UnixMilli(e.Millis)), 0)
		return false
	})
	if err != nil {
		return 0
	}
	return age
}
