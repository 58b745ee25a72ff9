package saltschedule

import (
	"testing"
	"time"

	"github.com/syscollective/saltpeter/cmd/spctl/internal/crontab"
	"github.com/syscollective/saltpeter/internal/model/cronexpr"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// FuzzConvert checks that no input causes a panic, and that each converted job has a valid schedule.
func FuzzConvert(f *testing.F) {
	for _, job := range []string{
		"function: cmd.run, args: [date], kwargs: {runas: root, env: {A: 1}}, minutes: 30, splay: {start: 1, end: 9}",
		"function: state.apply, kwargs: {test: true}, when: ['Monday 5:00pm', '08:00'], maxrunning: 2",
		"function: test.ping, cron: '0 3 1 * 5', returner: mysql",
		"function: test.ping, once: 2027-04-22T20:21:00",
		"function: test.ping, hours: 4, range: {start: 8:00am, end: 5:00pm, invert: true}",
		"function: test.ping, days: 3, skip_during_range: {start: 1am, end: 2am}",
		"function: test.ping, cron: '*/20 1-5 L jan-mar 5 7', splay: {start: 60, end: 90}, until: 2027-02-01",
		"function: test.arg, args: [-1, {1: [~]}], once: '3 Jan 27', once_fmt: '%d %b %y', after: 1/2/2027 5pm",
		"function: test.ping, days: 1001",
		"function: test.ping, days: 1e6, hours: 1",
		"function: test.ping, seconds: .nan",
		"function: test.ping, hours: 1, splay: 1e30",
		"function: test.ping, once: 1969-01-01T00:00:00",
	} {
		f.Add([]byte("schedule: {j: {"+job+"}}"), false)
		f.Add([]byte(`{"web-1": "schedule: {j: {`+job+`}}"}`), true)
	}
	f.Fuzz(func(t *testing.T, text []byte, master bool) {
		today := time.Date(2026, 12, 23, 0, 0, 0, 0, time.UTC)
		source := Source{Name: "p.sls", Targets: "web-1", Zone: "Europe/Zurich", Text: text, Master: master}
		jobs, _, _ := Convert([]Source{source}, Options{Today: today})
		for _, j := range jobs {
			options := cronexpr.Options{DayMatchOr: j.DayMatch == "or", Every: j.Every, Except: j.Except}
			if _, _, err := cronexpr.Parse(j.Schedule, options); err != nil {
				t.Errorf("job %s has an invalid schedule: %v", j.Name, err)
			}
			if _, err := units.ParseDuration(j.Splay); j.Splay != "" && err != nil {
				t.Errorf("job %s has an invalid splay: %v", j.Name, err)
			}
		}
		if _, err := crontab.EncodeYAML(jobs); err != nil {
			t.Error(err)
		}
	})
}
