package health

import (
	"context"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/app/metric"
)

var (
	diskFreeDesc = metric.Desc("saltpeter_disk_free_bytes",
		"Free space on the data directory's file system.")
	diskSizeDesc = metric.Desc("saltpeter_disk_size_bytes",
		"Size of the data directory's file system.")
	clockOffsetDesc = metric.Desc("saltpeter_clock_offset_seconds",
		"How far this node's clock is ahead of the median of the nodes. Absent if no other node answers.")
	canLoseDesc = metric.Desc("saltpeter_cluster_can_lose",
		"How many more nodes may fail before no job starts. Only a leader of three or more voters has it.")
)

// Metrics is a Prometheus collector that measures this node's disk and clock, and the cluster's reserve, at each
// scrape. Each query of the other nodes takes at most peer.StatusTimeout.
type Metrics struct {
	Disk   *DiskGuard
	Clocks *ClockSkewMonitor
	// Cluster queries the members for the cluster's status. It may be nil.
	Cluster func(context.Context) api.Cluster
}

// Describe implements prometheus.Collector.
func (m Metrics) Describe(descs chan<- *prometheus.Desc) {
	descs <- diskFreeDesc
	descs <- diskSizeDesc
	descs <- clockOffsetDesc
	descs <- canLoseDesc
}

// Collect implements prometheus.Collector.
func (m Metrics) Collect(out chan<- prometheus.Metric) {
	if free, total := m.Disk.Free(); total > 0 {
		out <- metric.Gauge(diskFreeDesc, free)
		out <- metric.Gauge(diskSizeDesc, total)
	}
	if ahead, known := m.Clocks.Offset(context.Background()); known {
		out <- metric.Gauge(clockOffsetDesc, ahead.Seconds())
	}
	if m.Cluster == nil {
		return
	}
	if status := m.Cluster(context.Background()); status.Voters > 2 {
		out <- metric.Gauge(canLoseDesc, status.CanLose)
	}
}
