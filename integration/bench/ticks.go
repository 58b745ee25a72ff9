package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/integration/bench/rig"
)

const (
	ticksRounds        = 3
	ticksRoundInterval = 15 * time.Second // long enough for the previous round's runs to end
)

// measureTicks measures how soon claims are committed when many jobs are due in the same second. It starts no wrappers,
// because the "cluster-runs" measurement covers the cost of a run after its claim.
func measureTicks(ctx context.Context, b *bench) error {
	for _, scenario := range []struct {
		jobs   int
		budget time.Duration
	}{{1000, 100 * time.Millisecond}, {10_000, 500 * time.Millisecond}} {
		claims, err := b.collectTickClaims(ctx, scenario.jobs)
		if err != nil {
			return err
		}
		baseline, err := b.bareCommitTime(fmt.Sprintf("bare-%d", scenario.jobs), claims.Commands)
		if err != nil {
			return err
		}
		label := fmt.Sprintf("%d ticks in a second", scenario.jobs)
		if want := scenario.jobs * ticksRounds; claims.Runs != want {
			return fmt.Errorf("%d ticks were claimed, %d skipped, %d other; expected %d claimed",
				claims.Runs, claims.Skips, claims.Others, want)
		}
		earliest := percentile(claims.ProposalDelays, 0)
		lateness := claims.CommitDelays
		b.table.add(row{
			label:        label + ", earliest proposal",
			value:        formatDuration(earliest),
			budget:       "≥ 0",
			withinBudget: earliest >= 0,
		})
		b.table.add(row{
			label: "  committed, min / p50",
			value: formatDuration(percentile(lateness, 0)) + " / " + formatDuration(percentile(lateness, 50)),
		})
		p99 := percentile(lateness, 99)
		b.table.add(row{
			label:        "  committed, p99",
			value:        formatDuration(p99),
			baseline:     formatDuration(baseline) + " (bare raft, same bytes)",
			ratio:        float64(p99) / float64(baseline),
			budget:       "< " + formatDuration(scenario.budget),
			withinBudget: p99 < scenario.budget,
		})
		if b.profileDir != "" {
			for _, command := range claims.Commands {
				b.table.add(row{
					label:    "    a command",
					value:    formatDuration(command.Proposed) + " – " + formatDuration(command.Committed),
					baseline: formatKiB(float64(command.Size)),
				})
			}
		}
		b.table.add(row{label: "  committed, max", value: formatDuration(percentile(lateness, 100))})
	}
	return nil
}

// collectTickClaims runs a node with the given number of jobs, which are all due in the same second. They become due
// ticksRounds times in total. It returns statistics on the claims that the node committed for them.
func (b *bench) collectTickClaims(ctx context.Context, jobs int) (claims rig.ClaimStats, err error) {
	intervalSeconds := int(ticksRoundInterval / time.Second)
	var due []string
	// Leave enough time for the configuration to become active before the first tick.
	firstTick := time.Now().Add(10*time.Second + time.Duration(jobs)*time.Millisecond).Truncate(time.Second)
	for i := range ticksRounds {
		due = append(due, firstTick.Add(time.Duration(i*intervalSeconds)*time.Second).UTC().Format("5 4 15 2 1"))
	}
	n, err := b.startNode(ctx, fmt.Sprintf("ticks-%d", jobs),
		baseConfig(1, "silence_to_ping: 2s", "ping_timeout: 1s")+tickJobsConfig(jobs, due), jobs, rig.PublishNothing, 0)
	if err != nil {
		return claims, err
	}
	if time.Now().After(firstTick.Add(-time.Second)) {
		return claims, fmt.Errorf("%d jobs became active too late", jobs)
	}
	stopProfile := n.startProfile(fmt.Sprintf("ticks-%d", jobs))
	endAt := firstTick.Add(ticksRoundInterval*(ticksRounds-1) + 5*time.Second)
	if err := sleep(ctx, time.Until(endAt)); err != nil {
		return claims, err
	}
	if err := n.Call("claims", nil, &claims); err != nil {
		return claims, n.withLogTail(err)
	}
	if err := stopProfile(); err != nil {
		return claims, err
	}
	return claims, n.stop()
}

// tickJobsConfig returns the YAML for jobs that are due at the given times. Each time has the form "sec min hour dom
// mon".
func tickJobsConfig(jobs int, due []string) string {
	secs := map[string]bool{}
	mins := map[string]bool{}
	hours := map[string]bool{}
	for _, d := range due {
		fields := strings.Fields(d)
		secs[fields[0]] = true
		mins[fields[1]] = true
		hours[fields[2]] = true
	}
	// If the rounds cross a minute boundary, the combination of these fields also matches other times. Those are either
	// half a minute before the first round, when the node has not started yet, or a minute after it, when the node has
	// stopped.
	var config strings.Builder
	for i := range jobs {
		fmt.Fprintf(&config, "job-%05d: {schedule: '%s %s %s * * *', targets: '*', command: 'true', %s}\n", i,
			joinKeys(secs), joinKeys(mins), joinKeys(hours), allowOverlap)
	}
	return config.String()
}

func joinKeys(set map[string]bool) string {
	var list []string
	for k := range set {
		list = append(list, k)
	}
	return strings.Join(list, ",")
}

// bareCommitTime returns how long Raft alone takes to commit one round of the given commands, as a baseline. It splits
// the commands into ticksRounds rounds, commits a random entry of the same size for each command, one at a time, and
// returns the median duration of a round.
func (b *bench) bareCommitTime(name string, commands []rig.ClaimCommand) (time.Duration, error) {
	dir := filepath.Join(b.dir, name)
	if err := os.Mkdir(dir, 0o700); err != nil {
		return 0, err
	}
	voter, err := rig.OpenBareVoter(dir)
	if err != nil {
		return 0, err
	}
	perRound := max(len(commands)/ticksRounds, 1)
	var rounds []time.Duration
	for from := 0; from < len(commands); from += perRound {
		start := time.Now()
		for _, command := range commands[from:min(from+perRound, len(commands))] {
			entry := make([]byte, command.Size)
			_, _ = rand.Read(entry) // never fails
			if err := voter.Commit(entry); err != nil {
				return 0, err
			}
		}
		rounds = append(rounds, time.Since(start))
	}
	return percentile(rounds, 50), voter.Close()
}
