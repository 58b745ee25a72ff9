package config

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/model/cronexpr"
)

func loadSchedule(value string) *Result {
	return loadYAML("j:\n  targets: a\n  command: c\n  schedule: " + value + "\n")
}

func TestScheduleListSharesZoneAndDaysOff(t *testing.T) {
	r := loadSchedule("['30 8 * * mon-fri', '0 11 * * *', '0 11 * * sat']\n  timezone: Asia/Tokyo\n  except: 3 jan")
	if len(r.Diagnostics) > 0 {
		t.Fatal(r)
	}

	var got []string
	saturday := time.Date(2027, 1, 2, 0, 0, 0, 0, time.UTC)
	for _, at := range cronexpr.CompileCached(&r.Jobs[0].Schedule).Explain(saturday, 3).Next {
		got = append(got, at.Add(9*time.Hour).Format("Mon 15:04"))
	}
	if want := []string{"Sat 11:00", "Mon 08:30", "Mon 11:00"}; !slices.Equal(got, want) {
		t.Errorf("starts = %v, want %v", got, want)
	}
}

func TestScheduleListOfOneEqualsItsEntry(t *testing.T) {
	list, plain := mustFindJob(t, loadSchedule("['@daily']"), "j"), mustFindJob(t, loadSchedule("'@daily'"), "j")
	if list.Schedule != plain.Schedule {
		t.Errorf("schedule = %+v, want %+v", list.Schedule, plain.Schedule)
	}
}

func TestScheduleListProblems(t *testing.T) {
	for _, tt := range []struct{ value, path, want string }{
		{"[]", "j.schedule", "is an empty list"},
		{"[" + strings.Repeat("'@daily', ", 21) + "]", "j.schedule", "has 21 entries, but at most 20"},
		{"[0,30 8 * * *]", "j.schedule", "put each expression in quotes"},
		{"['@daily', '0 25 * * *']", "j.schedule[1]", "25"},
		{"['@daily', never]", "j.schedule[1]", "can't be part of a list"},
		{"['@daily', '']", "j.schedule[1]", "expected 5 to 7 fields"},
		{"[['@daily']]", "j.schedule[0]", "expected 5 to 7 fields"},
		{"['@daily', 'every day']", "j.schedule[1]", "write '"},
		{"['@daily', '0 0 13 * fri']", "j.schedule[1]", "day_match"},
		{"['@daily', '0 0 30 2 *']", "j.schedule[1]", "this entry is never due"},
		{"['@daily', '@hourly']\n  every: 2 ages", "j.every", "2 weeks from"},
	} {
		r := loadSchedule(tt.value)

		if len(r.Diagnostics) != 1 || r.Diagnostics[0].Path != tt.path || !strings.Contains(r.String(), tt.want) {
			t.Errorf("%s: got %s, want one problem at %s with %q", tt.value, r, tt.path, tt.want)
		}
	}
}
