package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/integration/bench/rig"
)

const (
	pickJobs     = 2000
	pickMachines = 8000
)

// measurePick measures a node when many jobs with "number_of_targets: 1" are due at once, and each matches the whole
// fleet.
func measurePick(ctx context.Context, b *bench) error {
	due := time.Now().UTC().Add(20 * time.Second).Truncate(time.Second)
	var config strings.Builder
	config.WriteString(baseConfig(pickMachines, longTimeouts...))
	for i := range pickJobs {
		fmt.Fprintf(&config, "job-%04d: {schedule: '%s * * *', targets: '*', number_of_targets: 1, command: 'true'}\n",
			i, due.Format("5 4 15"))
	}
	n, err := b.startNode(ctx, "pick", config.String(), pickJobs, rig.PublishInstantResults, 0)
	if err != nil {
		return err
	}
	before, err := n.state()
	if err != nil {
		return err
	}
	if time.Now().After(due) {
		return errors.New("the jobs became active too late")
	}
	stopProfile := n.startProfile("pick")
	var after rig.NodeState
	if err := sleep(ctx, time.Until(due)); err != nil {
		return err
	}
	err = n.waitForState(ctx, "the runs to end", func(s rig.NodeState) bool {
		after = s
		return s.Targets >= pickJobs && s.Unfinished == 0
	})
	if err != nil {
		return err
	}
	elapsed := time.Since(due)
	peak, err := rig.ReadStatusBytes(n.PID(), "VmHWM")
	if err != nil {
		return err
	}
	b.table.add(row{
		label: "peak memory", value: formatMiB(float64(peak)), budget: "≤ 250 MiB", withinBudget: peak <= 250<<20,
	})
	b.table.add(row{label: "time until all runs have ended", value: formatDuration(elapsed)})
	b.table.add(row{label: "written to the Raft log", value: formatMiB(float64(after.LogBytes - before.LogBytes))})
	return errors.Join(stopProfile(), n.stop())
}
