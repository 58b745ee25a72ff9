package ui

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
)

// maxRolloutRows is the most rows in the chart of a rollout. A run with more machines gets a row for each batch, or
// for several.
const maxRolloutRows = 60

// rolloutChart shows the turns of a run's machines.
type rolloutChart struct {
	*timeChart
	// Slowest is the machine with the longest turn.
	Slowest, SlowestURL string
	SlowestMillis       int64
	// Wait is the longest time between turns. It is nil unless it took longer than the slowest turn.
	Wait *rolloutWait
}

// rolloutWait is a time in which no machine had its turn, for example because the next one waited for a resource.
type rolloutWait struct {
	Next, NextURL string // the machine whose turn ended the wait
	Millis        int64
}

// machineTurn is the time from a machine's launch until its result.
type machineTurn struct {
	machine                               string
	state                                 model.TargetState
	launched, started, rebootSince, ended api.Time
}

func compareTurnLengths(a, b machineTurn) int {
	return cmp.Compare(a.ended-a.launched, b.ended-b.launched)
}

// newRolloutChart returns the chart of a run with batches, or nil if no machine has had its turn.
func (p *page) newRolloutChart(run *model.Run) *rolloutChart {
	turns := p.findTurns(run)
	if len(turns) == 0 {
		return nil
	}
	var rows []chartRow
	if len(turns) <= maxRolloutRows {
		for _, turn := range turns {
			rows = append(rows, p.machineRow(run.ID, turn))
		}
	} else {
		rows = p.batchRows(run.ID, turns)
	}
	last := slices.MaxFunc(turns, func(a, b machineTurn) int { return cmp.Compare(a.ended, b.ended) })
	slowest := slices.MaxFunc(turns, compareTurnLengths)
	return &rolloutChart{
		timeChart: p.newTimeChart(turns[0].launched, last.ended, rows, nil),
		Slowest:   slowest.machine, SlowestURL: machineOutputURL(run.ID, slowest.machine),
		SlowestMillis: int64(slowest.ended - slowest.launched),
		Wait:          findLongestWait(run.ID, turns, slowest.ended-slowest.launched),
	}
}

// findLongestWait returns the longest wait between turns, or nil if none is longer than limit and a second.
func findLongestWait(run string, turns []machineTurn, limit api.Time) (wait *rolloutWait) {
	longest, busyUntil := max(limit, 1000), turns[0].ended
	for _, turn := range turns {
		if gap := turn.launched - busyUntil; gap > longest {
			longest = gap
			wait = &rolloutWait{Next: turn.machine, NextURL: machineOutputURL(run, turn.machine), Millis: int64(gap)}
		}
		busyUntil = max(busyUntil, turn.ended)
	}
	return wait
}

// findTurns returns the turns that have begun, in their order. Unfinished ones end now.
func (p *page) findTurns(run *model.Run) (turns []machineTurn) {
	turns = make([]machineTurn, 0, run.Counts.Total())
	const firstTarget = 0
	p.state.View.TargetsOf(run.Num, firstTarget, func(t model.Target) bool {
		turn := machineTurn{machine: t.Machine, state: t.State, launched: api.Time(t.LaunchedMillis)}
		turn.ended = max(cmp.Or(api.Time(t.EndedMillis), api.TimeOf(p.now)), turn.launched)
		turn.started = max(api.Time(t.StartedMillis), turn.launched)
		if t.Reboot != nil {
			turn.rebootSince = api.Time(t.Reboot.SinceMillis)
		}
		if turn.launched != 0 {
			turns = append(turns, turn)
		}
		return true
	})
	slices.SortStableFunc(turns, func(a, b machineTurn) int { return cmp.Compare(a.launched, b.launched) })
	return turns
}

func (t machineTurn) barKind() barKind {
	kinds := map[string]barKind{"ok": barOK, "run": barRunning, "bad": barFailed, "killed": barKilled}
	return cmp.Or(kinds[chartClass(t.state.String(), "")], barSkipped)
}

func (p *page) machineRow(run string, turn machineTurn) chartRow {
	row := chartRow{Name: turn.machine, URL: machineOutputURL(run, turn.machine)}
	add := func(kind barKind, label string, from, to api.Time) {
		title := fmt.Sprintf("%s, %s: %s, %s", turn.machine, p.timeText(from), label, formatDuration(int64(to-from)))
		row.Bars = append(row.Bars, chartBar{barKind: kind, from: from, to: to, Title: title, URL: row.URL})
	}
	if turn.started-turn.launched >= 1000 {
		add(barStarting, barStarting.Label, turn.launched, turn.started)
	}
	if turn.rebootSince == 0 { // a finished turn has no record of its steps
		add(turn.barKind(), stateLabel(turn.state.String()), turn.started, turn.ended)
	} else {
		add(barOK, "command", turn.started, turn.rebootSince)
		add(barRebooting, barRebooting.Label, turn.rebootSince, turn.ended)
	}
	return row
}

// batchRows returns rows whose bars show the worst result, and lead to the slowest machine.
func (p *page) batchRows(run string, turns []machineTurn) (rows []chartRow) {
	bestFirst := []barKind{barOK, barRunning, barSkipped, barKilled, barFailed}
	var starts []int // of the batches, as indexes into turns
	for i, turn := range turns {
		if i == 0 || turn.launched != turns[i-1].launched {
			starts = append(starts, i)
		}
	}
	perRow := (len(starts) + maxRolloutRows - 1) / maxRolloutRows
	ends := slices.Concat(starts[1:], []int{len(turns)})
	for first := 0; first < len(starts); first += perRow {
		last := min(first+perRow, len(starts)) - 1
		batch := turns[starts[first]:ends[last]]
		name := fmt.Sprint("Batch ", first+1)
		if last > first {
			name = fmt.Sprintf("Batches %d to %d", first+1, last+1)
		}

		slowest := slices.MaxFunc(batch, compareTurnLengths)
		bar := chartBar{barKind: barOK, from: batch[0].launched, URL: machineOutputURL(run, slowest.machine)}
		for _, turn := range batch {
			bar.to = max(bar.to, turn.ended)
			if kind := turn.barKind(); slices.Index(bestFirst, kind) > slices.Index(bestFirst, bar.barKind) {
				bar.barKind = kind
			}
		}
		bar.Title = fmt.Sprintf("%s, %s: %s, the slowest is %s with %s", name, p.timeText(bar.from),
			formatCount(len(batch), "machine", "machines"), slowest.machine,
			formatDuration(int64(slowest.ended-slowest.launched)))
		rows = append(rows, chartRow{Name: name, URL: bar.URL, Bars: []chartBar{bar}})
	}
	return rows
}
