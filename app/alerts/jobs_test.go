package alerts

import (
	"slices"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/fsm"
)

// pacedJob applies nextPace to a job whose changes the test describes, once a minute.
type pacedJob struct {
	state  fsm.UnreportedChanges
	minute int
	sentAt []int // the minutes in which the job was reported
}

// pass lets the given number of minutes pass. change may change the job at the beginning of each.
func (j *pacedJob) pass(minutes int, change func(minute int)) {
	for range minutes {
		if change != nil {
			change(j.minute)
		}
		if pace, isDue := nextPace(&j.state, j.nowMillis()); isDue {
			j.state.Pace = pace
			j.state.HasNewProblem = false
			j.state.HasEndedProblem = false
			j.sentAt = append(j.sentAt, j.minute)
		}
		j.minute++
	}
}

func (j *pacedJob) nowMillis() int64 {
	return time.Date(2027, 1, 1, 0, j.minute, 0, 0, time.UTC).UnixMilli()
}

// failOn replaces the job's problems with the given number of new ones.
func (j *pacedJob) failOn(machines int) {
	j.state.HasEndedProblem = j.state.HasEndedProblem || j.state.OpenProblems > 0
	j.state.HasNewProblem = j.state.HasNewProblem || machines > 0
	j.state.OpenProblems = machines
	j.state.Recovered = machines == 0
	j.state.ChangedMillis = j.nowMillis()
}

func TestUnsteadyJobGetsSummariesWithGrowingPauses(t *testing.T) {
	var j pacedJob

	j.pass(24*60, func(minute int) {
		if minute%5 == 0 {
			j.failOn(100)
		}
	})

	want := []int{0, 5, 10, 15, 20, 35, 65, 125, 245, 485, 725, 965, 1205}
	if !slices.Equal(j.sentAt, want) {
		t.Errorf("messages in minutes %v, want %v", j.sentAt, want)
	}
}

func TestUnsteadyJobIsReportedAtOnceWhenFailuresDouble(t *testing.T) {
	var j pacedJob
	j.pass(6, func(int) { j.failOn(100) })

	j.pass(1, func(int) { j.failOn(199) })
	j.pass(1, func(int) { j.failOn(200) })

	if want := []int{0, 1, 2, 3, 4, 7}; !slices.Equal(j.sentAt, want) {
		t.Errorf("messages in minutes %v, want %v", j.sentAt, want)
	}
}

func TestUnsteadyJobIsReportedAtOnceWhenItCannotStart(t *testing.T) {
	var j pacedJob
	j.pass(6, func(int) { j.failOn(100) })

	j.state.FailsAsWhole = true
	j.pass(2, func(int) { j.failOn(101) })

	if want := []int{0, 1, 2, 3, 4, 6}; !slices.Equal(j.sentAt, want) {
		t.Errorf("messages in minutes %v, want %v", j.sentAt, want)
	}
}

func TestFlappingJobSettlesAfterAnHourWithoutChange(t *testing.T) {
	var j pacedJob

	j.pass(10, func(minute int) { j.failOn(1 - minute%2) })
	j.pass(120, nil)

	if want := []int{0, 1, 2, 3, 4, 19, 69}; !slices.Equal(j.sentAt, want) || j.state.Pace.Unsteady() {
		t.Errorf("messages in minutes %v and pace %+v, want %v and a steady job", j.sentAt, j.state.Pace, want)
	}
}

func TestRecoveryDoesNotMakeJobUnsteady(t *testing.T) {
	var j pacedJob

	j.pass(5, func(minute int) { j.failOn(4 - minute) })

	if len(j.sentAt) != 5 || j.state.Pace.Unsteady() {
		t.Errorf("messages in minutes %v and pace %+v, want five and a steady job", j.sentAt, j.state.Pace)
	}
}

func TestPaceFromClockThatWasAheadHoldsNothingBack(t *testing.T) {
	var j pacedJob
	nextYear := j.nowMillis() + 365*24*time.Hour.Milliseconds()
	j.state.Pace = fsm.ReportPace{LastMessageMillis: nextYear, OpenProblems: 1, PauseMillis: time.Hour.Milliseconds()}

	j.pass(1, func(int) { j.failOn(1) })

	if len(j.sentAt) != 1 {
		t.Errorf("messages in minutes %v, want one", j.sentAt)
	}
}

func TestEachKindInterruptsTheSummariesOnce(t *testing.T) {
	var j pacedJob
	j.state.Kinds = 1
	j.pass(5, func(int) { j.failOn(1) })

	j.pass(10, func(minute int) {
		j.state.Kinds = 1 << (minute % 2)
		j.failOn(1)
	})

	if want := []int{0, 1, 2, 3, 4, 5}; !slices.Equal(j.sentAt, want) {
		t.Errorf("messages in minutes %v, want %v", j.sentAt, want)
	}
}
