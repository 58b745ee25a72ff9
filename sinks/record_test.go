package sinks

import (
	"errors"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

func TestFormatTimestamp(t *testing.T) {
	// These are the results of Python's str(datetime.fromtimestamp(ms/1000, timezone.utc)), except that Python omits a
	// zero fraction.
	for millis, want := range map[int64]string{
		baseMillis:       "2026-11-23 04:26:08.000000+00:00",
		baseMillis + 338: "2026-11-23 04:26:08.338000+00:00",
		baseMillis + 1:   "2026-11-23 04:26:08.001000+00:00",
		0:                "1970-01-01 00:00:00.000000+00:00",
		951827696789:     "2000-02-29 12:34:56.789000+00:00",
		4102444799999:    "2099-12-31 23:59:59.999000+00:00",
	} {
		if got := formatTimestamp(millis); got != want {
			t.Errorf("formatTimestamp(%d) = %q, want %q", millis, got, want)
		}
	}
	t.Setenv("TZ", "America/New_York")
	if got := formatTimestamp(baseMillis); !strings.HasSuffix(got, "+00:00") {
		t.Errorf("timestamp = %q, want UTC regardless of the host's zone", got)
	}
}

// The expected records come from the format strings of log() in the Python Saltpeter.
func TestRecordsMatchPythonFormat(t *testing.T) {
	const runID, timestamp = "backup_1795407968", "2026-11-23 04:26:08.338000+00:00"
	ref := func(target uint32) model.TargetRef { return model.TargetRef{Run: 7, Target: target} }
	head := func(code string) string {
		return "########## web1 from " + runID + " ################\n**** Exit Code " + code + " ******\n"
	}
	const tail = "\n####### END web1 from " + runID + " at " + timestamp + " #########\n"
	result := func(target uint32, state model.TargetState, code int, text string) model.Event {
		return model.Event{
			Type:    model.EventMachineResult,
			Machine: "web1",
			Ref:     ref(target),
			Code:    code,
			State:   state.String(),
			Text:    text,
		}
	}
	outputs := map[uint32]string{
		1: "hello\nworld\n", 2: "no newline", 3: "10%\r50%\r100%\r\ndone\r\n", 4: "part", 5: "\xff\x00\xfe\n",
	}
	secondResult := result(1, model.OK, 0, "")
	secondResult.IsLateResult = true
	tests := []struct {
		name  string // the record's name in the Python Saltpeter, if it has one
		event model.Event
		want  string
	}{
		{"start", model.Event{Type: model.EventRunClaimed},
			"###### Starting " + runID + " at " + timestamp + " ################\n"},
		{"machine_start", model.Event{Type: model.EventMachineStarted, Machine: "web1"},
			"###### Starting " + runID + " on web1 at " + timestamp + " ################\n"},
		{"overlap names the running instance", model.Event{Type: model.EventOverlap, Text: runID},
			"###### Overlap detected on " + runID + " at " + timestamp + " ################\n"},
		{"no_machines", model.Event{Type: model.EventNoTargets, Text: "nothing matched"},
			"!!!!!! No targets matched for " + runID + " !!!!!!\n"},
		{"test_ping_failed", model.Event{Type: model.EventLauncherError, Text: "no master\nat all"},
			"!!!!!! SALT-MASTER ERROR during test.ping for " + runID + " at " + timestamp +
				" !!!!!!\nno master\nat all\n"},
		{"test_ping_failed, text is CR-processed too",
			model.Event{Type: model.EventLauncherError, Text: "a\rb\r"},
			"!!!!!! SALT-MASTER ERROR during test.ping for " + runID + " at " + timestamp + " !!!!!!\nb\n"},
		{"end", model.Event{Type: model.EventRunFinished, Code: 1, State: "failed"},
			"###### Finished " + runID + " at " + timestamp + " ################\n"},
		{"ours: not all machines had to be ok",
			model.Event{Type: model.EventRunFinished, State: "ok", Text: "1 of 2 machines ok"},
			"!!!!!! " + runID + ": 1 of 2 machines ok !!!!!!\n###### Finished " + runID + " at " + timestamp +
				" ################\n"},
		{"what a run without machines says has a record of its own",
			model.Event{Type: model.EventRunFinished, State: "no-targets", Text: "no machine matched"},
			"###### Finished " + runID + " at " + timestamp + " ################\n"},
		{"maintenance", model.Event{
			Type: model.EventMachineMaintenance, Machine: "web1", Ref: ref(1), Text: "maintenance of all",
		}, head("0") + "Target under maintenance" + tail},
		{"machine_result", result(1, model.OK, 0, ""), head("0") + "hello\nworld\n" + tail},
		{"machine_result, a second one", secondResult, head("0") + "hello\nworld\n" + tail},
		{"machine_result without newline", result(2, model.Failed, 3, ""), head("3") + "no newline" + tail},
		{"machine_result, CR", result(3, model.Failed, 252, ""), head("252") + "100%\ndone\n" + tail},
		{"machine_result, any bytes", result(5, model.OK, 0, ""), head("0") + "\xff\x00\xfe\n" + tail},
		{"machine_result without output", result(0, model.OK, 0, ""), head("0") + tail},
		{"machine_result, negative code of an old wrapper", result(0, model.Failed, -15, ""), head("-15") + tail},
		{"machine_result of a machine that is down",
			result(0, model.Unreachable, 255, "web1 did not respond: no answer"),
			head("255") + "Target did not respond" + tail},
		{"machine_result, 254 with its reason", result(0, model.NotStarted, 254, "launch failed: x"),
			head("254") + "launch failed: x" + tail},
		{"machine_result, killed by the user", result(4, model.Killed, 143, ""),
			head("143") + "part\n[Job terminated by user request]\n" + tail},
		{"machine_result, killed before execution",
			result(0, model.Killed, 143, "killed before it was started, by ann"),
			head("143") + "\n[killed before it was started, by ann]\n" + tail},
		{"machine_result, timeout", result(4, model.TimedOut, 124, "Job exceeded timeout of 90 seconds"),
			head("124") + "part\n[Job exceeded timeout of 90 seconds]\n" + tail},
		{"machine_result, timeout of an older wrapper", result(4, model.TimedOut, 124, ""),
			head("124") + "part\n[Job exceeded timeout]\n" + tail},
		{"machine_result, lost", result(4, model.Lost, 253, "no heartbeat for 1m0s"),
			head("253") + "part\n[SALTPETER ERROR: Job lost connection - no heartbeat for 1m0s]\n" + tail},
		{"ours: a remark on a result with output", result(4, model.Failed, 1, "no such\ruser"),
			head("1") + "part\n[user]\n" + tail},
		{"ours: soft timeout", model.Event{Type: model.EventSoftTimeout, Machine: "web1"},
			"!!!!!! Soft timeout of " + runID + " on web1 at " + timestamp + " !!!!!!\n"},
		{"nothing", model.Event{Type: model.EventSkipped, State: "maintenance"}, ""},
		{"nothing", model.Event{Type: model.EventRunKilled, Actor: "ann"}, ""},
		{"nothing", model.Event{Type: model.EventConfigApplied}, ""},
		{"nothing", model.Event{Type: model.EventWindowSet}, ""},
		{"nothing for a type that this version doesn't know", model.Event{Type: 200}, ""},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			n, l := setUpLogFiles(t)
			for target, text := range outputs {
				n.outputs[ref(target)] = text
			}
			tt.event.Job = "backup"
			tt.event.Run = runID
			tt.event.Millis = baseMillis + 338
			n.add(tt.event)
			drain(t, l)
			if tt.want == "" {
				if got, err := l.disk.read(n.dir + "/backup.log"); err == nil {
					t.Fatalf("log = %q, want no record written", got)
				}
				return
			}
			assertLog(t, n, "backup", tt.want)
		})
	}
}

// Long output is written in full, and a note marks each position where output is missing.
func TestResultRecordOutput(t *testing.T) {
	long := strings.Repeat("0123456789abcde\n", 100_000) // 1.6 MB
	wide := strings.Repeat("x", 3*maxSegmentBytes+17)
	tests := []struct {
		name, output string
		gaps         []model.OutputGap
		err          error
		want         string
	}{
		{"long", long, nil, nil, long},
		{"one wide line", wide, nil, nil, wide},
		{"a wide line overwritten", wide + "\rshort\nnext", nil, nil, "short\nnext"},
		{"a wide line overwrites", "short\r" + wide + "\r\nnext", nil, nil, wide + "\nnext"},
		{"wide lines", wide + "\r" + wide + "y\r\n\r\n" + wide, nil, nil, wide + "y\n\n" + wide},
		{"gap", "headtail", []model.OutputGap{{Offset: 4, Bytes: 1000}}, nil, "head\n[1000 bytes left out]\ntail"},
		{"gap ends a line", "a\rhead\rtail", []model.OutputGap{{Offset: 6, Bytes: 5}}, nil,
			"head\n[5 bytes left out]\ntail"},
		{"gaps at both ends", "mid", []model.OutputGap{{Offset: 0, Bytes: 1}, {Offset: 3, Bytes: 2}}, nil,
			"\n[1 bytes left out]\nmid\n[2 bytes left out]\n"},
		{"gaps in one place", "mid", []model.OutputGap{{Offset: 1, Bytes: 1}, {Offset: 1, Bytes: 2}}, nil,
			"m\n[1 bytes left out]\n\n[2 bytes left out]\nid"},
		{"gap after a long beginning", long + "tail", []model.OutputGap{{Offset: int64(len(long)), Bytes: 9}}, nil,
			long + "\n[9 bytes left out]\ntail"},
		{"gone", "", nil, ErrOutputGone, "[output is gone: this run was deleted to stay within the history limits]"},
		{"gone meanwhile", "ab\rcd", nil, ErrOutputGone,
			"cd\n[output is gone: this run was deleted to stay within the history limits]\n"},
		{"unreadable", "ab\n", nil, errors.New("bad disk"), "ab\n\n[output can't be read: bad disk]\n"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			n, l := setUpLogFiles(t)
			ref := model.TargetRef{Run: 1}
			n.outputs[ref] = tt.output
			n.gaps[ref] = tt.gaps
			n.readErrs[ref] = tt.err
			e := model.Event{
				Type:    model.EventMachineResult,
				Job:     "j",
				Run:     "j_1",
				Machine: "m",
				Ref:     ref,
				State:   "ok",
				Millis:  baseMillis,
			}
			n.add(e, finishedEvent("j"))
			drain(t, l)
			assertLog(t, n, "j", "########## m from j_1 ################\n**** Exit Code 0 ******\n"+tt.want+
				"\n####### END m from j_1 at 2026-11-23 04:26:08.000000+00:00 #########\n"+endLine("j"))
		})
	}
}
