package main

import (
	"context"
	"fmt"
	"net/url"
	"path/filepath"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/integration/bench/rig"
)

const (
	searchRuns           = 128
	searchMachines       = 16 // each prints 1 MiB per run
	searchBackgroundJobs = 20 // jobs that start every second during the search
)

// measureSearch measures a search for a word in 2 GiB of output, and how late runs are claimed during the search. Every
// machine's output is different.
func measureSearch(ctx context.Context, b *bench) error {
	var config strings.Builder
	config.WriteString(baseConfig(searchMachines, append([]string{"output_total: 4GiB"}, longTimeouts...)...))
	config.WriteString("job: {schedule: never, targets: '*', command: 'true'}\n")
	for i := range searchBackgroundJobs {
		fmt.Fprintf(&config, "tick-%d: {schedule: '* * * * * *', targets: m-0, command: 'true', %s}\n", i, allowOverlap)
	}
	n, err := b.startNode(ctx, "search", config.String(), searchBackgroundJobs+1, rig.PublishInstantResults,
		outputBytesPerTarget)
	if err != nil {
		return err
	}
	for range searchRuns {
		if err := n.Call("start", "job", nil); err != nil {
			return n.withLogTail(err)
		}
		if err := n.waitForState(ctx, "the output",
			func(s rig.NodeState) bool { return s.Unfinished == 0 }); err != nil {
			return err
		}
	}
	apiClient, err := n.newClient()
	if err != nil {
		return err
	}
	defer apiClient.Close()
	baseline, err := n.claimsDuring(func() error { return sleep(ctx, 10*time.Second) })
	if err != nil {
		return err
	}
	_, readTime, err := readAllFiles(filepath.Join(n.dir, "data", "segments", "output"))
	if err != nil {
		return err
	}
	stopProfile := n.startProfile("search")
	duringSearch, err := n.claimsDuring(func() error {
		for _, query := range []string{
			"q=" + rig.SearchTerm, "ignore_case=true&q=" + strings.ToUpper(rig.SearchTerm),
			"regexp=true&q=" + url.QueryEscape(rig.SearchTerm+` \w+`),
		} {
			if err := b.addSearchRows(ctx, apiClient, query, readTime); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return n.withLogTail(err)
	}
	p99 := percentile(duringSearch.CommitDelays, 99)
	baselineP99 := percentile(baseline.CommitDelays, 99)
	b.table.add(row{
		label:    "p99 lateness of claims meanwhile",
		value:    formatDuration(p99),
		baseline: formatDuration(baselineP99) + " (without a search)",
		ratio:    float64(p99) / float64(baselineP99),
	})
	if err := stopProfile(); err != nil {
		return err
	}
	return n.stop()
}

func (b *bench) addSearchRows(
	ctx context.Context, apiClient *client.Client, query string, readTime time.Duration,
) error {
	values, err := url.ParseQuery(query)
	if err != nil {
		return err
	}
	var timeToFirstMatch time.Duration
	start := time.Now()
	lines := 0
	summary, err := apiClient.Search(ctx, values, 0, func(r client.Answer[api.FoundRun]) error {
		lines += r.Value.Matches
		if timeToFirstMatch == 0 {
			timeToFirstMatch = time.Since(start)
		}
		return nil
	})
	elapsed := time.Since(start)
	if err != nil {
		return err
	}
	if !summary.Complete || lines != searchRuns*searchMachines {
		return fmt.Errorf("search %s: %d lines, %+v", query, lines, summary)
	}
	b.table.add(row{
		label:        "search in 2 GiB, " + query,
		value:        formatDuration(elapsed),
		baseline:     formatDuration(readTime) + " (to read the files)",
		ratio:        float64(elapsed) / float64(readTime),
		budget:       "≤ 3 s",
		withinBudget: elapsed <= 3*time.Second,
	})
	b.table.add(row{
		label:        "  first matches",
		value:        formatDuration(timeToFirstMatch),
		budget:       "≤ 300 ms",
		withinBudget: timeToFirstMatch <= 300*time.Millisecond,
	})
	return nil
}
