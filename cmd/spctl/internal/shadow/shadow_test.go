package shadow

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	_ "github.com/syscollective/saltpeter/internal/test/cleanenv"
)

// noon is the time of the first tick in these tests.
var noon = time.Date(2026, 12, 22, 12, 0, 0, 0, time.UTC)

// ticksEveryMinute returns n ticks for the Python Saltpeter, one minute apart and starting at noon.
func ticksEveryMinute(n int) (due []ScheduledStart) {
	for i := range n {
		due = append(due, ScheduledStart{At: noon.Unix() + int64(i)*60, Owner: OwnerPython})
	}
	return due
}

// parseEntries parses a list such as "0:00.1 start, 0:20 machine". Each time is in minutes and seconds after noon.
func parseEntries(t *testing.T, text string) (entries []LogEntry) {
	t.Helper()
	for part := range strings.SplitSeq(text, ", ") {
		var minute int
		var sec float64
		var kindName string
		if text == "" {
			return nil
		}
		if _, err := fmt.Sscanf(part, "%d:%f %s", &minute, &sec, &kindName); err != nil {
			t.Fatalf("parse entry %q: %v", part, err)
		}
		kind := map[string]LogEntryKind{
			"start": Started, "machine": Launched, "overlap": Overlapped, "empty": NoTargets,
		}[kindName]
		at := noon.Add(time.Duration(minute)*time.Minute + time.Duration(sec*float64(time.Second)))
		run := fmt.Sprintf("j_%d", at.Unix())
		if kind == Launched || kind == NoTargets {
			run = entries[len(entries)-1].Run
		}
		entries = append(entries, LogEntry{Kind: kind, Run: run, At: at})
	}
	return entries
}

func TestCompare(t *testing.T) {
	for name, tc := range map[string]struct {
		due      []ScheduledStart
		entries  string
		made     int
		skipped  int
		unknown  int
		findings string // "<minute> <problem>", with a + for each repetition
	}{
		"all made": {
			due: ticksEveryMinute(3), entries: "0:0.1 start, 0:1 machine, 1:0.1 start, 2:0.1 start", made: 3,
		},
		"missed": {
			due: ticksEveryMinute(3), entries: "0:0.1 start, 2:0.1 start", made: 2, findings: "1 missed",
		},
		"late, as one of its machines was down": {
			due:      ticksEveryMinute(2),
			entries:  "0:0.1 start, 0:20.2 machine, 1:0.1 start, 1:1 machine",
			made:     2,
			findings: "0 late",
		},
		"late by more than its interval": {
			due: ticksEveryMinute(3), entries: "0:0.1 start, 2:0.1 start, 2:5 start", made: 3, findings: "1 late",
		},
		"one start in place of many": {
			due: ticksEveryMinute(4), entries: "0:0.1 start, 3:30 start", made: 2, findings: "1 missed+, 3 late",
		},
		"two daemons": {
			due: ticksEveryMinute(2), entries: "0:0.1 start, 0:0.2 start, 1:0.1 start", made: 2, findings: "0 twice",
		},
		"the last run went on": {
			due: ticksEveryMinute(3), entries: "0:0.1 start, 1:0.1 overlap, 2:0.1 start", made: 2, skipped: 1,
		},
		"overlap that is allowed": {
			due: ticksEveryMinute(2), entries: "0:0.1 start, 1:0.1 overlap, 1:0.2 start", made: 2,
		},
		"a person has started it": {
			due: ticksEveryMinute(1), entries: "0:0.1 start, 45:0 start", made: 1, findings: "0 by hand",
		},
		"missed, and started by a person later": {
			due: ticksEveryMinute(1), entries: "45:0 start", findings: "0 by hand, 0 missed",
		},
		"no machine answered": {
			due: ticksEveryMinute(1), entries: "0:0.1 start, 0:20 empty", made: 1, findings: "0 no machine",
		},
		"its clock is half a second behind": {due: ticksEveryMinute(2)[1:], entries: "0:59.5 start", made: 1},
		"a maintenance was on here": {
			due: []ScheduledStart{{noon.Unix(), OwnerNone}}, entries: "0:0.1 start", findings: "0 by hand",
		},
		"taken over, and still started there": {
			due: []ScheduledStart{{noon.Unix(), OwnerCluster}}, entries: "0:0.1 start", findings: "0 by both",
		},
		"taken over": {
			due:     append(ticksEveryMinute(1), ScheduledStart{noon.Unix() + 60, OwnerCluster}),
			entries: "0:0.1 start",
			made:    1,
		},
		"it has stopped": {
			due: ticksEveryMinute(9), entries: "0:0.1 start", made: 1, unknown: 5, findings: "1 missed++",
		},
		"what came before the first is no start": {
			due: ticksEveryMinute(2)[1:], entries: "0:0.1 start, 1:0.1 start", made: 1,
		},
	} {
		t.Run(name, func(t *testing.T) {
			opts := Options{
				LastTick: noon.Add(time.Hour), LogEnd: noon.Add(3 * time.Minute), LateAfter: 10 * time.Second,
			}
			result := Compare("j", tc.due, parseEntries(t, tc.entries), opts)
			var got []string
			for _, f := range result.Findings {
				got = append(got,
					fmt.Sprintf("%d %s", int(f.First.Sub(noon).Minutes()), f.Kind)+strings.Repeat("+", f.Count-1))
			}
			if s := strings.Join(got, ", "); s != tc.findings || result.Started != tc.made ||
				result.Overlapped != tc.skipped || result.Unknown != tc.unknown {
				t.Errorf("unexpected result: findings %q, started %d, overlapped %d, unknown %d",
					s, result.Started, result.Overlapped, result.Unknown)
			}
		})
	}
}

// ReadLogs must not be confused by command output or job names that look like parts of an entry.
func TestReadLogs(t *testing.T) {
	dir := t.TempDir()
	write := func(name, text string) {
		t.Helper()
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("a at b.log", `###### Starting a at b_1766404800 at 2026-12-22 12:00:00.051234+00:00 ################
###### Starting a at b_1766404800 on db 1 at 2026-12-22 12:00:01.051234+00:00 ################
########## db 1 from a at b_1766404800 ################
**** Exit Code 0 ******
`+strings.Repeat("x", 3*maxEntryLength)+`
###### Starting another_1 at 2026-12-22 12:00:00+00:00 ################
###### Starting a at b_1766404800 at soon ################
!!!!!! No targets matched for another_1 !!!!!!
####### END db 1 from a at b_1766404800 at 2026-12-22 12:00:02.051234+00:00 #########
###### Finished a at b_1766404800 at 2026-12-22 12:00:03.051234+00:00 ################
###### Overlap detected on a at b_1766404800 at 2026-12-22 12:01:00.051234+00:00 ################
`)
	write("a at b.log.1",
		"###### Starting a at b_1766401200 at 2026-12-22 11:00:00+00:00 ################\n"+
			"!!!!!! No targets matched for a at b_1766401200 !!!!!!\n"+
			// out of order, and without a final newline
			"###### Starting a at b_1766397600 at 2026-12-22 10:00:00+00:00 ################")
	records, err := ReadLogs(dir, noon.Add(-90*time.Minute))
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, e := range records.Jobs["a at b"] {
		got = append(got, fmt.Sprintf("%d %s %s", e.Kind, e.Run, e.At.UTC().Format("15:04:05.000")))
	}
	want := []string{
		"1 a at b_1766401200 11:00:00.000", "4 a at b_1766401200 11:00:00.000",
		"1 a at b_1766404800 12:00:00.051", "2 a at b_1766404800 12:00:01.051", "3 a at b_1766404800 12:01:00.051",
	}
	if !slices.Equal(got, want) || len(records.Jobs) != 1 ||
		!records.Last.Equal(noon.Add(time.Minute+51234*time.Microsecond)) {
		t.Errorf("unexpected ReadLogs result: entries %q, last entry at %s", got, records.Last)
	}
	if _, err := ReadLogs(filepath.Join(dir, "none"), noon); err == nil ||
		!strings.Contains(err.Error(), "no such file") {
		t.Errorf("missing directory: err = %v, want \"no such file\"", err)
	}
	if _, err := ReadLogs(t.TempDir(), noon); err == nil || !strings.Contains(err.Error(), "has no job logs") {
		t.Errorf("empty directory: err = %v, want \"has no job logs\"", err)
	}
}
