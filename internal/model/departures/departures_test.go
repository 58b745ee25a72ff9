package departures_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/departures"
)

// history is a job with one run an hour.
type history struct {
	view departures.View
	job  *model.Job
	runs []*model.Run
}

// newHistory stores a run for each list of machines. A machine with the suffix "?" is unmatched. One with "!" is under
// maintenance. The words "only", "none" and "canceled" mark a run on named machines, one that matched nothing, and one
// that never looked.
func newHistory(t *testing.T, numberOfTargets int, runs ...string) history {
	t.Helper()
	node := apitest.New()
	node.AddJob("j", func(j *model.JobStatus) { j.Job.NumberOfTargets = numberOfTargets })
	for i, text := range runs {
		addRun(node, time.Unix(int64(i+1)*3600, 0), text)
	}

	view, err := node.Read(t.Context(), true)
	if err != nil {
		t.Fatal(err)
	}
	status, _ := view.Job("j")
	h := history{view: view, job: status.Job}
	for i := range runs {
		run, _ := view.Run(uint64(i + 1))
		h.runs = append(h.runs, run)
	}
	return h
}

func addRun(node *apitest.Node, tick time.Time, text string) {
	if text == "none" || text == "canceled" {
		run := node.AddRun("j", tick)
		node.EndRun(run.Num, model.RunNoTargets, text)
		if text == "canceled" {
			node.UpdateRun(run.Num, func(r *model.Run) { r.EndReason = model.ReasonCanceled })
		}
		return
	}

	text, isPartial := strings.CutPrefix(text, "only ")
	run := node.AddRun("j", tick, strings.Fields(strings.NewReplacer("?", "", "!", "").Replace(text))...)
	for i, word := range strings.Fields(text) {
		state := model.OK
		if strings.HasSuffix(word, "?") {
			state = model.Unmatched
		} else if strings.HasSuffix(word, "!") {
			state = model.InMaintenance
		}
		node.FinishTarget(run.Num, i, state, 0)
	}
	if isPartial {
		node.MakePartial(run.Num)
	}
}

func TestRunIsComparedWithPreviousFullRun(t *testing.T) {
	tests := []struct {
		name string
		runs []string
		want string // left and joined
	}{
		{"first run", []string{"a b"}, "[] []"},
		{"other order", []string{"a b", "b a"}, "[] []"},
		{"swap", []string{"a c b", "e a d"}, "[b c] [d e]"},
		{"declined", []string{"a b", "a b?"}, "[b] []"},
		{"declined before", []string{"a b?", "a"}, "[] []"},
		{"declined before, and not asked", []string{"a b?", "a b!"}, "[] []"},
		{"declined after maintenance", []string{"a b!", "a b?"}, "[] []"},
		{"gone after maintenance", []string{"a b!", "a"}, "[b] []"},
		{"last machine", []string{"a", "none"}, "[a] []"},
		{"canceled", []string{"a", "canceled"}, "[] []"},
		{"on named machines", []string{"a b", "only a"}, "[] []"},
		{"after runs that don't count", []string{"a b", "only a", "canceled", "a"}, "[b] []"},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			h := newHistory(t, 0, test.runs...)

			got := fmt.Sprint(departures.OfRun(h.view, h.runs[len(h.runs)-1]))

			if got != test.want {
				t.Errorf("left and joined = %s, want %s", got, test.want)
			}
		})
	}
}

func TestMachinesThatLeftInPeriod(t *testing.T) {
	const hour = 3600_000
	tests := []struct {
		name         string
		runs         []string
		since, until int64
		want         string
	}{
		{"no run", nil, 0, 0, "[]"},
		{"whole history", []string{"a b c", "a b", "a b", "a"}, 0, 0, "[b c]"},
		{"with the period's first run", []string{"a b c", "a b", "a"}, 3 * hour, 0, "[b]"},
		{"before the period", []string{"a b", "a", "a"}, 3 * hour, 0, "[]"},
		{"after the period", []string{"a b c", "a b", "a"}, 0, 3 * hour, "[c]"},
		{"no run in the period", []string{"a b", "a"}, 5 * hour, 0, "[]"},
		{"swap", []string{"a", "a", "b", "b"}, 0, 0, "[a]"},
		{"back again", []string{"a b", "a", "a b", "a", "a b"}, 0, 0, "[b]"},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			h := newHistory(t, 0, test.runs...)

			got := fmt.Sprint(departures.InPeriod(h.view, h.job, test.since, test.until))

			if got != test.want {
				t.Errorf("left = %s, want %s", got, test.want)
			}
		})
	}
}

func TestJobThatPicksMachinesHasNoDepartures(t *testing.T) {
	h := newHistory(t, 1, "a", "b")

	left, joined := departures.OfRun(h.view, h.runs[1])
	inPeriod := departures.InPeriod(h.view, h.job, 0, 0)

	if len(left)+len(joined)+len(inPeriod) > 0 {
		t.Errorf("left = %q and %q, joined = %q; want none", left, inPeriod, joined)
	}
}
