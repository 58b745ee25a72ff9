package main

import (
	"context"
	"time"

	"github.com/syscollective/saltpeter/integration/bench/rig"
)

// timeSlice holds the statistics for one interval of a measurement.
type timeSlice struct {
	runsPerSecond float64 // finished runs per second
	p99Lateness   time.Duration
	cores         float64 // CPU use, summed over all nodes
	rss           int64   // bytes, for the node that uses the most
}

// statsSource is a single node or a cluster from which measureSlice can collect statistics.
type statsSource interface {
	unfinishedRuns(ctx context.Context) (int, error)
	usage() (rig.Usage, error)
	claimsDuring(f func() error) (rig.ClaimStats, error)
}

// measureSlice waits for duration and returns the statistics for that interval.
func measureSlice(ctx context.Context, source statsSource, duration time.Duration) (s timeSlice, err error) {
	unfinishedBefore, err := source.unfinishedRuns(ctx)
	if err != nil {
		return s, err
	}
	usageBefore, err := source.usage()
	if err != nil {
		return s, err
	}
	start := time.Now()
	claims, err := source.claimsDuring(func() error { return sleep(ctx, duration) })
	if err != nil {
		return s, err
	}
	unfinishedAfter, err := source.unfinishedRuns(ctx)
	if err != nil {
		return s, err
	}
	usageAfter, err := source.usage()
	if err != nil {
		return s, err
	}
	seconds := time.Since(start).Seconds()
	return timeSlice{
		runsPerSecond: float64(claims.Runs-unfinishedAfter+unfinishedBefore) / seconds,
		p99Lateness:   percentile(claims.CommitDelays, 99),
		cores:         (usageAfter.CPU - usageBefore.CPU).Seconds() / seconds,
		rss:           usageAfter.RSS,
	}, nil
}

func (n *benchNode) unfinishedRuns(context.Context) (int, error) {
	s, err := n.state()
	return s.Unfinished, err
}

func (n *benchNode) usage() (rig.Usage, error) { return n.Usage(false) }
