package rig

import (
	"slices"
	"testing"
	"time"

	_ "github.com/syscollective/saltpeter/internal/test/cleanenv"
)

// baseTime is the start of a minute, far in the past.
var baseTime = time.Unix(1_700_000_040, 0).UTC()

func atSecond(n float64) *time.Time {
	t := baseTime.Add(time.Duration(n * float64(time.Second)))
	return &t
}

// validEvidence returns evidence without violations. Job a is due at second 10 (a successful run), 20 (skipped for
// overlap) and 30 (a failed run). Job b has a manual run that was killed, and a run that lost a wrapper.
func validEvidence() Evidence {
	jobA := &Job{Name: "a", Every: 10, Machines: 1, OutputBytes: 20, ExitCode: 0}
	jobB := &Job{Name: "b", Machines: 2, OutputBytes: 5, AllowOverlap: true}
	history := NewHistory()
	history.JobsActiveAt = *atSecond(5)
	history.StartedRuns["key"] = "b_1"
	history.killedRuns["b_1"] = true
	finalWindow := &MaintenanceWindow{scope: "all", startSent: *atSecond(35), startAcked: *atSecond(36)}
	history.windows = []*MaintenanceWindow{finalWindow}
	e := Evidence{
		jobs: []*Job{jobA, jobB}, history: history, finalWindow: finalWindow,
		runs: []Run{
			{ID: "a_10", Job: "a", State: "ok", Scheduled: atSecond(10), Claimed: atSecond(10.1)},
			{ID: "a_30", Job: "a", State: "failed", Scheduled: atSecond(30), Claimed: atSecond(30.1)},
			{ID: "b_1", Job: "b", State: "killed", Claimed: atSecond(12), Key: "key"},
			{ID: "b_2", Job: "b", State: "failed", Claimed: atSecond(14)},
		},
		Targets: map[string][]Target{
			"a_10": {{Machine: "m1", State: "ok", Code: new(0), Launch: "L1"}},
			"a_30": {{Machine: "m1", State: "failed", Code: new(3), Launch: "L2"}},
			"b_1": {
				{Machine: "m1", State: "killed", Code: new(143), Launch: "L3"},
				{Machine: "m2", State: "killed", Code: new(143), Launch: "L3"},
			},
			"b_2": {
				{Machine: "m1", State: "lost", Code: new(253), Presumed: true, Launch: "L4"},
				{Machine: "m2", State: "ok", Code: new(0), Launch: "L4"},
			},
		},
		skips: map[string][]skipSeries{
			"a": {{Reason: "overlap", First: *atSecond(20), Last: *atSecond(20), Count: 1}},
		},
		events: []event{
			{Type: "run-claimed", Job: "a", Run: "a_10", Time: *atSecond(10.1)},
			{Type: "machine-started", Job: "a", Run: "a_10", Machine: "m1", Time: *atSecond(10.1)},
			{Type: "overlap", Job: "a", Run: "a_10", Time: *atSecond(20)},
			{Type: "machine-result", Job: "a", Run: "a_10", Machine: "m1", Time: *atSecond(25)},
			{Type: "run-finished", Job: "a", Run: "a_10", Time: *atSecond(25)},
			{Type: "run-claimed", Job: "a", Run: "a_30", Time: *atSecond(30.1)},
		},
		output:         map[TargetKey][]byte{},
		executions:     map[TargetKey][]Execution{},
		KilledWrappers: map[TargetKey]bool{{"L4", "m1"}: true},
	}
	addExecution := func(id, machine string, job *Job, from, to float64, code int) {
		key := TargetKey{id, machine}
		execution := Execution{
			Start: logLine{Job: job.Name, instance: id, machine: machine, unixNano: atSecond(from).UnixNano()},
		}
		e.output[key] = ExpectedOutput(id, machine, job.OutputBytes)
		if to > 0 {
			execution.end = &logLine{Job: job.Name, unixNano: atSecond(to).UnixNano(), code: code}
		} else {
			e.output[key] = e.output[key][:2]
		}
		e.executions[key] = []Execution{execution}
	}
	addExecution("a_10", "m1", jobA, 10.2, 25, 0)
	addExecution("a_30", "m1", jobA, 30.2, 31, 3)
	addExecution("b_1", "m1", jobB, 12.2, 0, 0)
	addExecution("b_2", "m1", jobB, 14.2, 14.5, 0)
	addExecution("b_2", "m2", jobB, 14.2, 14.5, 0)
	return e
}

func TestCheckAcceptsValidEvidence(t *testing.T) {
	if violations := Check(validEvidence()); len(violations) > 0 {
		t.Fatalf("violations = %v, want none", violations)
	}
}

func TestLostCommandMayEndOnlyByTimeoutBeforeCrash(t *testing.T) {
	for crashSecond, wantViolations := range map[float64]int{15: 1, 15.5: 0} {
		e := validEvidence()
		e.jobs[1].Timeout = 1
		e.runs[3].Ended = atSecond(16)
		e.executions[TargetKey{"b_2", "m1"}][0].end = nil // started at 14.2
		e.KilledStandbyWrappers = []StandbyCrash{{"m1", *atSecond(crashSecond)}}

		if got := Check(e); len(got) != wantViolations {
			t.Errorf("crash at second %v: violations = %v, want %d", crashSecond, got, wantViolations)
		}
	}
}

// Each kind of corrupted evidence must be detected and attributed to the promise that it breaks.
func TestCheckReportsViolations(t *testing.T) {
	key := TargetKey{"a_10", "m1"}
	tests := []struct {
		name, promise string
		corrupt       func(e *Evidence)
	}{
		{"a second start", "G1", func(e *Evidence) {
			e.executions[key] = append(e.executions[key], e.executions[key][0])
		}},
		{"an execution that the replicated state lacks", "G4",
			func(e *Evidence) { e.executions[TargetKey{"x", "m1"}] = e.executions[key] }},
		{"a tick without run or skip", "G2", func(e *Evidence) { e.skips = nil }},
		{"a tick with run and skip", "G2",
			func(e *Evidence) { e.skips["a"][0].First, e.skips["a"][0].Count = *atSecond(10), 2 }},
		{"a tick with two runs", "G2", func(e *Evidence) { e.runs[1].Scheduled = atSecond(10) }},
		{"a wrong count of skips", "G2", func(e *Evidence) { e.skips["a"][0].Count = 2 }},
		{"a missed tick without an outage", "G2", func(e *Evidence) { e.skips["a"][0].Reason = "missed" }},
		{"a skip for maintenance without one", "G2",
			func(e *Evidence) { e.history.windows, e.skips["a"][0].Reason = nil, "maintenance" }},
		{"an overlap skip of a job that may overlap", "G2", func(e *Evidence) { e.jobs[0].AllowOverlap = true }},
		{"not started for a lockfile that nobody held", "start", func(e *Evidence) {
			delete(e.executions, key)
			e.jobs[0].Lockfile, e.Targets["a_10"][0].State = "shared.lock", "not-started"
		}},
		{"not started long after a command has outlived its wrapper", "start", func(e *Evidence) {
			delete(e.executions, TargetKey{"a_30", "m1"})
			e.KilledWrappers[TargetKey{"L1", "m1"}] = true
			e.runs[0].Ended, e.Targets["a_30"][0].State = atSecond(25), "not-started"
		}},
		{"a run at a second that is not due", "G2", func(e *Evidence) { e.runs[0].Scheduled = atSecond(11) }},
		{"a start before the tick", "G2",
			func(e *Evidence) { e.executions[key][0].Start.unixNano = atSecond(9.9).UnixNano() }},
		{"a lost byte", "G3", func(e *Evidence) { e.output[key] = e.output[key][:19] }},
		{"a doubled byte", "G3", func(e *Evidence) { e.output[key] = append(e.output[key], 0) }},
		{"a wrong byte of a lost command", "G3", func(e *Evidence) { e.output[TargetKey{"b_2", "m1"}][0] ^= 1 }},
		{"ok without an end", "G4", func(e *Evidence) { e.executions[key][0].end = nil }},
		{"ok though it failed", "G4", func(e *Evidence) { e.executions[key][0].end.code = 1 }},
		{"another code", "G4", func(e *Evidence) { e.Targets["a_30"][0].Code = new(4) }},
		{"not started, and was", "G4", func(e *Evidence) { e.Targets["a_10"][0].State = "not-started" }},
		{"maintenance, and was started", "G4", func(e *Evidence) { e.Targets["a_10"][0].State = "maintenance" }},
		{"not started for no reason", "start",
			func(e *Evidence) { delete(e.executions, key); e.Targets["a_10"][0].State = "not-started" }},
		{"unreachable while another machine's minion was away", "start", func(e *Evidence) {
			delete(e.executions, key)
			e.Targets["a_10"][0].State = "unreachable"
			e.history.RecordMinionOutage("m2", *atSecond(9), *atSecond(11))
		}},
		{"unreachable long after the minion was away", "start", func(e *Evidence) {
			delete(e.executions, key)
			e.Targets["a_10"][0].State = "unreachable"
			e.history.RecordMinionOutage("m1", atSecond(9).Add(-time.Minute), atSecond(8).Add(-outageSlack))
		}},
		{"lost for no reason", "G4", func(e *Evidence) { e.KilledWrappers = nil }},
		{"killed by nobody", "G8", func(e *Evidence) { e.history.killedRuns = nil }},
		{"a command that never ended", "G8", func(e *Evidence) { e.executions[TargetKey{"b_2", "m1"}][0].end = nil }},
		{"an acknowledged start without a run", "G4", func(e *Evidence) { e.runs[2].Key = "" }},
		{"an acknowledged start with another run", "G4", func(e *Evidence) { e.history.StartedRuns["key"] = "b_2" }},
		{"two runs for one start", "G4", func(e *Evidence) { e.runs[3].Key = "key" }},
		{"a refused start with a run", "G4", func(e *Evidence) { e.history.rejectedKeys["key"] = true }},
		{"a run that is unfinished", "end", func(e *Evidence) { e.runs[0].State = "running" }},
		{"a machine that is unfinished", "end", func(e *Evidence) { e.Targets["a_10"][0].State = "granted" }},
		{"a machine that is missing", "G4", func(e *Evidence) { e.Targets["b_2"] = e.Targets["b_2"][:1] }},
		{"a claim under maintenance", "G5", func(e *Evidence) { e.runs[3].Claimed = atSecond(37) }},
		{"a tick's run within a maintenance", "G5", func(e *Evidence) {
			e.history.windows = append(e.history.windows, &MaintenanceWindow{
				scope: "job", name: "a", startSent: *atSecond(8), startAcked: *atSecond(9),
			})
		}},
		{"a start on a machine under maintenance", "G5", func(e *Evidence) {
			e.history.windows = append(e.history.windows, &MaintenanceWindow{
				scope:      "machine",
				name:       "m1",
				startSent:  *atSecond(8),
				startAcked: *atSecond(9),
				endSent:    *atSecond(11),
				endAcked:   *atSecond(11),
			})
		}},
		{"a claim before its tick", "G2", func(e *Evidence) { e.runs[0].Claimed = atSecond(9.9) }},
		{"an acknowledged start that a node did not know", "G6",
			func(e *Evidence) { e.history.staleReads = []staleRead{{*atSecond(12), "b_1", "n2"}} }},
		{"a failure that is not tried again", "retry", func(e *Evidence) { e.jobs[0].Retries = 1 }},
		{"a retry where nothing failed", "retry",
			func(e *Evidence) { e.runs[3].Cause, e.runs[3].Parent = "retry", "b_1" }},
		{"a success that starts nothing", "after", func(e *Evidence) { e.jobs[1].After = "a" }},
		{"a machine that has its turn after too many failures", "stop", func(e *Evidence) {
			e.jobs[1].StopAfter = 1
			e.executions[TargetKey{"b_2", "m1"}][0].end.code, e.executions[TargetKey{"b_2", "m2"}][0].end.code = 1, 1
		}},
		{"no turn without a failure", "start", func(e *Evidence) {
			delete(e.executions, key)
			e.jobs[0].StopAfter = 2
			e.Targets["a_10"][0].State = "not-started"
			e.Targets["a_10"][0].Text = "(stop_after_failures: 2)"
		}},
		{"a machine that is left out for a run that is over", "overlap", func(e *Evidence) {
			delete(e.executions, TargetKey{"a_30", "m1"})
			e.jobs[0].OverlapByMachine = true
			e.Targets["a_30"][0] = Target{Machine: "m1", State: "overlap", Text: "a_10 still goes on here"}
		}},
		{"a machine that is left out for no run", "overlap", func(e *Evidence) {
			delete(e.executions, TargetKey{"a_30", "m1"})
			e.jobs[0].OverlapByMachine, e.Targets["a_30"][0] = true, Target{Machine: "m1", State: "overlap"}
		}},
		{"one command of a job during another", "overlap",
			func(e *Evidence) { e.executions[key][0].end.unixNano = atSecond(30.5).UnixNano() }},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			e := validEvidence()
			tt.corrupt(&e)
			violations := Check(e)
			if !slices.ContainsFunc(violations, func(v Violation) bool { return v.Promise == tt.promise }) {
				t.Errorf("want a violation of %s, got %v", tt.promise, violations)
			}
		})
	}
}

func TestOverlapSkipNeedsRunningCommandOrMissingResult(t *testing.T) {
	events := map[rune]event{
		'c': {Type: "run-claimed"},
		's': {Type: "machine-started", Machine: "m1"},
		'r': {Type: "machine-result", Machine: "m1"},
		'f': {Type: "run-finished"},
		'O': {Type: "overlap"},
	}
	tests := []struct {
		name, order string // order has a letter for each event
		commandEnd  float64
		isValid     bool
	}{
		{"while the command runs", "csOrf", 25, true},
		{"while the result waits", "csOrf", 11, true},
		{"before the machines are known", "cOsrf", 25, true},
		{"while a lost command runs", "csrfO", 25, true},
		{"before a lost command's result", "csrfOr", 11, true},
		{"just after the result", "csrfO", 19.9, false},
		{"after the result of a run that stays open", "csrOf", 11, false},
		{"before the run", "Ocsrf", 25, false},
		{"without an event", "csrf", 25, false},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			e := validEvidence()
			e.history.RecordNodeOutage(*atSecond(11), *atSecond(19))
			e.executions[TargetKey{"a_10", "m1"}][0].end.unixNano = atSecond(tt.commandEnd).UnixNano()
			e.events = nil
			for _, letter := range tt.order {
				next := events[letter]
				next.Job, next.Run, next.Time = "a", "a_10", *atSecond(20)
				e.events = append(e.events, next)
			}

			violations := Check(e)

			if (len(violations) == 0) != tt.isValid {
				t.Errorf("violations = %v, want valid = %t", violations, tt.isValid)
			}
		})
	}
}

// A tick may be skipped as missed if another run for the same second was claimed after the grace period.
func TestMissedSkipIsValidAfterLateClaim(t *testing.T) {
	for delay, want := range map[float64]bool{59: false, 61: true} {
		c := checker{Evidence: validEvidence()}
		c.jobs[0].AllowOverlap = true
		c.runs = append(c.runs, Run{ID: "c_20", Job: "c", Scheduled: atSecond(20), Claimed: atSecond(20 + delay)})
		if got := c.isValidSkipReason(c.jobs[0], *atSecond(20), "missed"); got != want {
			t.Errorf("with another run claimed %g s late, missed is valid = %t; want true only above 60 s", delay, got)
		}
	}
}

// A job without overlap may miss a tick if the leader was catching up then, although the test caused no outage.
func TestMissedSkipIsValidWhileLeaderCatchesUp(t *testing.T) {
	for _, tt := range []struct {
		name               string
		scheduled, claimed float64
		want               bool
	}{
		{"on time", 19, 20.5, false},
		{"overdue", 18, 20.5, true},
		{"overdue before the tick", 16, 19.5, false},
		{"overdue after the tick", 21, 25, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			c := checker{Evidence: validEvidence()}
			c.runs = append(c.runs, Run{Job: "c", Scheduled: atSecond(tt.scheduled), Claimed: atSecond(tt.claimed)})

			if got := c.isValidSkipReason(c.jobs[0], *atSecond(20), "missed"); got != tt.want {
				t.Errorf("missed is valid = %t, want %t", got, tt.want)
			}
		})
	}
}

func TestOverloadSkipNeedsQueuedRun(t *testing.T) {
	for start, want := range map[float64]bool{19: false, 21: true} {
		c := checker{Evidence: validEvidence()}
		c.jobs[0].AllowOverlap = true
		c.executions[TargetKey{"a_10", "m1"}][0].Start.unixNano = atSecond(start).UnixNano()

		if got := c.isValidSkipReason(c.jobs[0], *atSecond(20), "overload"); got != want {
			t.Errorf("the earlier run starts at second %g: overload is valid = %t, want %t", start, got, want)
		}
	}
}

func TestTimeoutNeedsItsTime(t *testing.T) {
	for end, wantViolations := range map[float64]int{11: 1, 11.2: 0} {
		e := validEvidence()
		key := TargetKey{"a_10", "m1"}
		delete(e.executions, key)
		delete(e.output, key)
		e.jobs[0].Timeout = 1
		e.runs[0].Ended = atSecond(end) // claimed at 10.1
		e.Targets["a_10"][0].State = "timeout"

		if got := Check(e); len(got) != wantViolations {
			t.Errorf("end at second %v: violations = %v, want %d", end, got, wantViolations)
		}
	}
}

func TestExecutionLogRejectsMalformedLines(t *testing.T) {
	for _, bad := range []string{"", "start", "begin a a_1 m1 1 2 3 0", "start a a_1 m1 1 2 3"} {
		if l, err := parseLogLine(bad); err == nil {
			t.Errorf("parseLogLine(%q) = %+v, want an error", bad, l)
		}
	}
	executions := map[TargetKey][]Execution{}
	if err := addLogLine(executions, logLine{instance: "a_1", machine: "m1", pid: 1, isEnd: true}); err == nil {
		t.Error("an end without a start was accepted")
	}
}

func TestCheckAcceptsRetryThatSkipsMachine(t *testing.T) {
	for text, isValid := range map[string]bool{"the next start came first: a_30": true, "no reason": false} {
		e := validEvidence()
		delete(e.executions, TargetKey{"a_10", "m1"})
		e.runs[0].Cause = "retry"
		e.Targets["a_10"][0] = Target{Machine: "m1", State: "not-started", Text: text}
		violations := Check(e)
		if slices.ContainsFunc(violations, func(v Violation) bool { return v.Promise == "start" }) == isValid {
			t.Errorf("text %q: violations = %v, want a start violation only without a valid reason", text, violations)
		}
	}
}
