package app

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/syscollective/saltpeter/app/health"
	"github.com/syscollective/saltpeter/app/jobmetrics"
	"github.com/syscollective/saltpeter/app/member"
	"github.com/syscollective/saltpeter/app/metric"
	"github.com/syscollective/saltpeter/app/output"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/backlog"
	"github.com/syscollective/saltpeter/internal/storage/spill"
)

// Most of these metrics describe the replicated state, and every node exports them from its own copy. Only the leader
// exports the firing lag, which is the delay from a job's scheduled time until its run is recorded (claimed).
var (
	missedTicksDesc = metric.Desc("saltpeter_missed_ticks_24h",
		"Scheduled times in the last 24 hours, over all jobs, that no node could start in time.")
	unfinishedRunsDesc = metric.Desc("saltpeter_unfinished_runs", "Runs in progress.")
	firingLagDesc      = metric.Desc("saltpeter_firing_lag_seconds",
		"Delay from a scheduled time to its claim: 99th percentile of the leader's last five minutes. "+
			"Absent on other nodes.")
	backlogDesc = metric.Desc("saltpeter_backlog_seconds",
		"Age of the oldest launch or update that waits on this node; 0 below two seconds.", "queue")
	readerLagDesc = metric.Desc("saltpeter_reader_behind_seconds",
		"Age of the oldest event not yet delivered to a search server.", "reader")
	channelWorkingDesc = metric.Desc("saltpeter_channel_working",
		"1 unless delivery to a notification channel is failing.", "channel")
	readerRejectedDesc = metric.Desc("saltpeter_reader_refused_total",
		"Documents that a search server rejected permanently.", "reader")
	readerDroppedDesc = metric.Desc("saltpeter_reader_dropped_total",
		"Events dropped by feed_total before they reached a search server.", "reader")
	configErrorsDesc = metric.Desc("saltpeter_config_errors",
		"Errors in this node's configuration files. Files with errors are not activated.")
)

// newHistoryFileGauge returns a gauge for the disk space that the run history's temporary file (history.tmp) uses. The
// file is unlinked, so du(1) does not show it.
func newHistoryFileGauge(file *spill.File) prometheus.GaugeFunc {
	return prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "saltpeter_history_file_bytes",
		Help: "Disk space that the packed history uses in the data directory (history.tmp, which du does not show).",
	}, func() float64 { return float64(file.DiskUsage()) })
}

// backlogCollector exports the age of the work that waits on this node.
type backlogCollector func() backlog.ByJob

// Describe implements prometheus.Collector.
func (backlogCollector) Describe(descs chan<- *prometheus.Desc) { descs <- backlogDesc }

// Collect implements prometheus.Collector.
func (own backlogCollector) Collect(out chan<- prometheus.Metric) {
	total := own().Total()
	out <- metric.Gauge(backlogDesc, total.LaunchAge.Seconds(), "launches")
	out <- metric.Gauge(backlogDesc, total.UpdateAge.Seconds(), "updates")
}

// stateMetricsCollector is a Prometheus collector that computes metrics from the replicated state on every scrape.
type stateMetricsCollector struct {
	state      *fsm.Store
	problems   func() []model.Diagnostic // returns the problems in this node's configuration files
	claimStats *health.ClaimStats
	wallClock  func() time.Time
}

// Describe implements prometheus.Collector.
func (c stateMetricsCollector) Describe(descs chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{
		missedTicksDesc, unfinishedRunsDesc, firingLagDesc,
		readerLagDesc, readerRejectedDesc, readerDroppedDesc, channelWorkingDesc, configErrorsDesc,
	} {
		descs <- d
	}
	jobmetrics.Describe(descs)
}

// Collect implements prometheus.Collector.
func (c stateMetricsCollector) Collect(out chan<- prometheus.Metric) {
	jobmetrics.Collect(out, c.state.View(), time.Now())

	schedules := member.SummarizeSchedules(c.state.View(), c.wallClock())
	out <- metric.Gauge(missedTicksDesc, schedules.Missed)
	out <- metric.Gauge(unfinishedRunsDesc, schedules.Running)

	_, claims, _, isLeader := c.claimStats.Stats()
	if isLeader && claims > 0 {
		out <- metric.Gauge(firingLagDesc, millisToSeconds(c.claimStats.RecentLag()))
	}

	c.collectDeliveryMetrics(out)
	out <- metric.Gauge(configErrorsDesc, float64(countConfigErrors(c.problems())))
}

// collectDeliveryMetrics reports how well events are being delivered to notification channels and search servers.
func (c stateMetricsCollector) collectDeliveryMetrics(out chan<- prometheus.Metric) {
	// Each channel and each search server gets its events through a reader of the change feed.
	readers := c.state.View().FeedReaders()
	for channel, working := range channelHealthGauges(readers) {
		out <- metric.Gauge(channelWorkingDesc, working, channel)
	}
	for _, reader := range readers {
		if model.IsChannelReader(reader.Name) || reader.Name == model.ReaderHeartbeat {
			continue // not a search server
		}
		out <- metric.Gauge(readerLagDesc, c.feedReaderLag(reader.Next).Seconds(), reader.Name)
		out <- metric.Counter(readerRejectedDesc, reader.Refused, reader.Name)
		out <- metric.Counter(readerDroppedDesc, reader.Dropped, reader.Name)
	}
}

// channelHealthGauges returns a gauge value for each notification channel, by name. The value is 0 if delivery to the
// channel is failing, and 1 otherwise.
func channelHealthGauges(readers []model.FeedReader) map[string]float64 {
	gauges := make(map[string]float64)
	for _, reader := range readers {
		if !model.IsChannelReader(reader.Name) {
			continue
		}
		channel := model.ChannelOfReader(reader.Name)
		// A channel can have two readers, one for alerts and one for job output. It works only if both do.
		if reader.StallReason != "" {
			gauges[channel] = 0
		} else if _, found := gauges[channel]; !found {
			gauges[channel] = 1
		}
	}
	return gauges
}

// feedReaderLag returns the age of the oldest event that a change feed reader has not read yet, or 0 if the reader is
// up to date. nextEventNum is the reader's position in the feed.
func (c stateMetricsCollector) feedReaderLag(nextEventNum uint64) (age time.Duration) {
	feed := output.NewFeed(c.state, nil) // a change notifier is needed only to wait for new events
	err := feed.Events(nextEventNum, func(e model.Event) bool {
		age = max(c.wallClock().Sub(time.UnixMilli(e.Millis)), 0)
		return false // look only at the first event
	})
	if err != nil {
		return 0
	}
	return age
}

func millisToSeconds(millis int64) float64 { return float64(millis) / 1000 }
