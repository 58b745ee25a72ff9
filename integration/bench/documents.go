package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/integration/bench/rig"
)

const (
	documentsRealServerJobs = 200 // jobs due every second when a real search server is used
	documentsPerRun         = 4   // the start and end of the run, and of its one target
	documentsPairs          = 3   // pairs of slices, without and with a search server

	documentsHistoryTargets = 20_000 // the history_targets setting, reached within 30 seconds
)

// measureSearchServerExport measures whether writing every run to a search server, such as Elasticsearch, delays the
// creation of scheduled runs. It alternates between periods with and without the server, so that other load on the host
// affects both equally.
func measureSearchServerExport(ctx context.Context, b *bench) error {
	offered, server := runsOffered, b.searchAddr
	var receiver *rig.Proc
	if server == "" {
		var err error
		if receiver, err = b.startProcess(ctx, "receiver", nil, &server, nil, nil); err != nil {
			return err
		}
	} else {
		offered = documentsRealServerJobs
	}
	if b.count > 0 {
		offered = b.count
	}
	var jobs strings.Builder
	for i := range offered {
		fmt.Fprintf(&jobs, "job-%04d: {schedule: '* * * * * *', targets: m-%d, command: 'true', %s}\n",
			i, i%runsMachines, allowOverlap)
	}
	historySetting := fmt.Sprintf("history_targets: %d", documentsHistoryTargets)
	configWithout := baseConfig(runsMachines, historySetting) + jobs.String()
	configWith := baseConfig(runsMachines, historySetting, "elasticsearch: "+server) + jobs.String()
	n, err := b.startNode(ctx, "documents", configWithout, offered, rig.PublishInstantResults, 0)
	if err != nil {
		return err
	}
	if _, err := measureSlice(ctx, n, runsSliceDuration); err != nil { // warm-up
		return n.withLogTail(err)
	}
	results := make([][]timeSlice, 2)
	for range documentsPairs {
		for i, config := range []string{configWithout, configWith} {
			if err := n.replaceConfig(ctx, config, i); err != nil {
				return err
			}
			s, err := measureSlice(ctx, n, runsSliceDuration)
			if err != nil {
				return n.withLogTail(err)
			}
			results[i] = append(results[i], s)
		}
	}
	b.addDocumentRows(offered, results[0], results[1])
	state, err := n.state()
	if err != nil {
		return err
	}
	b.table.add(row{
		label:        "events still queued for the server at the end",
		value:        fmt.Sprint(state.Behind),
		baseline:     fmt.Sprintf("%d in a second", documentsPerRun*offered),
		budget:       "≤ 5 s",
		withinBudget: state.Behind <= uint64(5*documentsPerRun*offered),
	})
	if receiver != nil {
		var documents int64
		if err := receiver.Call("got", nil, &documents); err != nil {
			return err
		}
		b.table.add(row{label: "documents received", value: fmt.Sprint(documents)})
	}
	// Kill the node, because runs that are still in progress no longer matter.
	return errors.Join(n.Kill(), n.log.Close())
}

// replaceConfig replaces the node's configuration file and waits until its change feed has the given number of readers.
func (n *benchNode) replaceConfig(ctx context.Context, config string, readers int) error {
	path := filepath.Join(n.dir, "config", "bench.yaml")
	if err := errors.Join(os.WriteFile(path+".new", []byte(config), 0o600), os.Rename(path+".new", path)); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, configLoadTimeout)
	defer cancel()
	hasReaders := func(s rig.NodeState) bool { return s.Readers == readers }
	if err := n.waitForState(ctx, "the files to be active", hasReaders); err != nil {
		return err
	}
	// Let the configuration change settle, because it is not part of the normal load.
	return sleep(ctx, 2*time.Second)
}

func (b *bench) addDocumentRows(offered int, without, with []timeSlice) {
	medianSlice := func(list []timeSlice) (lateness time.Duration, rate, cores float64) {
		list = slices.SortedFunc(slices.Values(list), func(a, b timeSlice) int {
			return int(a.p99Lateness - b.p99Lateness)
		})
		mid := list[len(list)/2]
		return mid.p99Lateness, mid.runsPerSecond, mid.cores
	}
	latenessWithout, _, coresWithout := medianSlice(without)
	lateness, rate, cores := medianSlice(with)
	b.table.add(row{
		label:        "runs per second with documents",
		value:        formatRate(rate),
		baseline:     formatRate(float64(offered)) + " (offered)",
		ratio:        rate / float64(offered),
		budget:       "≥ 0.99 ×",
		withinBudget: rate >= 0.99*float64(offered),
	})
	b.table.add(row{
		label:        "  p99 lateness of the claims, median of three slices",
		value:        formatDuration(lateness),
		baseline:     formatDuration(latenessWithout) + " (without)",
		ratio:        float64(lateness) / float64(latenessWithout),
		budget:       "≤ 1.3 × or 10 ms more",
		withinBudget: lateness <= max(latenessWithout*13/10, latenessWithout+10*time.Millisecond),
	})
	b.table.add(row{
		label: "  in each slice, without / with", value: formatLateness(without), baseline: formatLateness(with),
	})
	b.table.add(row{
		label:    "  cores of the node",
		value:    fmt.Sprintf("%.2f", cores),
		baseline: fmt.Sprintf("%.2f (without)", coresWithout),
		ratio:    cores / coresWithout,
	})
}
